"""Confines an object to its namespace, unless an administrator wrote the object.

The controller has administrator rights, so it must not lend them. An admission policy records the
author's rights in the annotation SCOPE, and this module checks the translated Experiment.
"""

from __future__ import annotations

import re
from dataclasses import replace

from cluster.chaos.experiment import Check, Experiment
from cluster.chaos.mesh import api
from cluster.client import Client
from cluster.machinery.meta import Object

SCOPE, CLUSTER, NAMESPACE = "chaos.raykube.dev/scope", "Cluster", "Namespace"
_SERVICE_URL = re.compile(
    r"http://([a-z0-9-]+)\.([a-z0-9-]+)\.svc(?:\.cluster\.local\.?)?(?::([0-9]{1,5}))?(?:[/?].*)?"
)
_ADMINISTRATOR = "needs an author who may create experiments.chaos.raykube.dev"


class NoService(Exception):
    """A check's Service is missing or unsuitable, which may change."""


def is_unconfined(obj: Object) -> bool:
    return (obj["metadata"].get("annotations") or {}).get(SCOPE) == CLUSTER


async def verified(client: Client, obj: Object) -> Object:
    """Return the object with a trustworthy scope. Raises ApiError and ClientError.

    An active policy reverts this write. Without the policy, any user could have set the annotation.
    """
    if not is_unconfined(obj):
        return obj
    return await api.patch_metadata(client, obj, {"annotations": {SCOPE: NAMESPACE}})


def confined(experiment: Experiment, namespace: str) -> Experiment:
    """Raises ValueError if the experiment reaches beyond the namespace."""
    if others := sorted(experiment.namespaces - {namespace}):
        raise ValueError(f"selecting pods in the namespace {others[0]} {_ADMINISTRATOR}")
    if any(fault.settings.get("oom_score_adj", 0) < 0 for fault in experiment.faults):
        raise ValueError(f"a negative oomScoreAdj {_ADMINISTRATOR}")
    for check in experiment.checks:
        _service(check, namespace)
    # A pod could redirect the probe to the host.
    checks = (
        replace(check, http={**(check.http or {}), "followRedirects": False})
        for check in experiment.checks
    )
    return replace(experiment, checks=tuple(checks))


async def verify_services(client: Client, experiment: Experiment, namespace: str) -> None:
    """Raise NoService unless every check leads to pods. Other ports can lead to the host."""
    for check in experiment.checks:
        name, port = _service(check, namespace)
        spec = (await client.find("services", name, namespace) or {}).get("spec", {})
        ports = [p["port"] for p in spec.get("ports", ()) if p.get("protocol", "TCP") == "TCP"]
        if not spec.get("selector") or spec.get("clusterIP", "None") == "None" or port not in ports:
            needs = f"a selector, a cluster IP and the port {port}"
            raise NoService(f"check {check.name} needs a Service {name} with {needs}")


def _service(check: Check, namespace: str) -> tuple[str, int]:
    url = (check.http or {})["url"]
    if not (match := _SERVICE_URL.fullmatch(url)) or match[2] != namespace:
        raise ValueError(f"probing {url} {_ADMINISTRATOR}; use http://NAME.{namespace}.svc")
    return match[1], int(match[3] or 80)
