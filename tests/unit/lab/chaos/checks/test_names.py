"""Checks resolve the names of Services and pods, and a tenant's check reaches only pods."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock

import pytest

from cluster.lab.chaos.checks.names import Names, NoAddress
from cluster.lab.chaos.spec.experiment import Check

PORTS = [{"port": 80, "protocol": "TCP", "targetPort": "http"}]
TENANTS = Check("web", 1, 1, 0, http={"url": "http://web.shop.svc/"}, only_pods=True)


def resolved(check: Check, spec: dict[str, Any] | None, *items: dict[str, Any]) -> Check:
    service = spec and {"metadata": {"namespace": "shop"}, "spec": spec}
    client = AsyncMock(**{"find.return_value": service, "list.return_value": {"items": items}})
    asyncio.run((names := Names(check, client)).refresh())
    return names.resolved()


def pod(**spec: Any) -> dict[str, Any]:
    status = {"podIP": "10.0.0.7", "conditions": [{"type": "Ready", "status": "True"}]}
    containers = [{"ports": [{"name": "http", "containerPort": 8080}]}]
    return {"metadata": {}, "spec": {"containers": containers, **spec}, "status": status}


def test_only_references_in_a_command_are_replaced() -> None:
    endpoints = [{"hostname": f"db-{n}", "addresses": [f"10.0.0.{n}"]} for n in (1, 2)]
    command, env = ["$(db-2.db.shop.svc):1", "db.shop.svc", "$(date)"], {"A": "$(db-1.db.shop.svc)"}
    check = Check("db", 1, 1, 0, command=command, env=env)
    check = resolved(check, {"clusterIP": "None"}, {"addressType": "IPv4", "endpoints": endpoints})
    assert (check.command, check.env) == (["10.0.0.2:1", *command[1:]], {"A": "10.0.0.1"})


def test_a_tenants_check_never_uses_the_cluster_ip() -> None:
    spec = {"clusterIP": "10.96.0.5", "selector": {"app": "web"}, "ports": PORTS}
    assert resolved(TENANTS, spec, pod()).hosts == {"web.shop.svc": ("10.0.0.7", 8080)}
    for changed, backend in [
        (None, pod()), (spec | {"ports": []}, pod()), (spec, pod(hostNetwork=True)),
        ({"externalName": "localhost", "ports": PORTS}, pod()),
    ]:  # fmt: skip
        with pytest.raises(NoAddress):
            resolved(TENANTS, changed, backend)
