"""Many nodes share one report about an object that they cannot program."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from control.conftest import Plane
from patience import comes_true

from cluster.client import Client, ClientConfig, Informer, rejection_reporter
from cluster.client.rejection_reporter import RejectionReporter
from cluster.machinery import rejection_reports
from cluster.machinery.rejection_reports import NAMESPACE, SERVICES, Report
from cluster.machinery.status import ApiError

REJECTED = {"uid-1": Report("Service", "default/web", "FailedToProgram", "rejected")}


def run(directory: Path, scenario: Callable[[Plane, Client], Awaitable[None]]) -> None:
    async def main() -> None:
        plane = Plane(directory)
        await plane.start_server()
        config = {"servers": [plane.url], **plane.identity("system:kube-proxy")}
        client = Client(ClientConfig.from_dict(config), plane.seams, "kube-proxy")
        try:
            await scenario(plane, client)
        finally:
            await client.close()
            await plane.close()

    asyncio.run(main())


def test_a_report_lasts_while_any_node_rejects_the_object(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Timeouts are shortened only for the step that waits for them, so the test cannot race."""
    monkeypatch.setattr(rejection_reporter, "DELAY_MAX_S", 0.2)
    for name in ("RENEW_S", "EXPIRE_S", "HANDOVER_S"):
        monkeypatch.setattr(rejection_reports, name, 3600.0)

    async def scenario(plane: Plane, client: Client) -> None:
        holders: list[str | None] = []

        def record(_kind: str, old: Any, new: Any) -> None:
            report = rejection_reports.read(new).get("uid-1")
            if report != rejection_reports.read(old).get("uid-1"):
                holders.append(report.holder if report else None)

        watch = Informer(client, "configmaps", NAMESPACE, "", f"metadata.name={SERVICES}")
        watch.subscribe(record)
        watch.start()
        await watch.synced()
        nodes = {
            f"n{n}": RejectionReporter(client, plane.seams, SERVICES, f"n{n}") for n in range(30)
        }
        try:
            for name, node in nodes.items():
                node.replace({} if name == "n0" else REJECTED)
            first = await comes_true(lambda: holders and holders[-1], "a report")
            nodes[first].replace({})
            await comes_true(lambda: holders[-1] not in (first, ""), "the handover")
            second = str(holders[-1])
            assert holders == [first, "", second]

            await nodes[second].stop()
            for name in nodes.keys() - {second}:
                nodes[name].replace({})
            monkeypatch.setattr(rejection_reports, "EXPIRE_S", 0.0)
            await comes_true(lambda: holders[-1] is None, "the expiry of a dead node's report")
        finally:
            for each in (watch, *nodes.values()):
                await each.stop()

    run(tmp_path, scenario)


def test_a_node_may_write_only_the_config_map_with_its_reports(tmp_path: Path) -> None:
    async def scenario(_plane: Plane, client: Client) -> None:
        other = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "other"}}
        for request in (
            lambda: client.create("configmaps", other, NAMESPACE),
            lambda: client.patch("configmaps", "other", other, NAMESPACE, kind="apply"),
            lambda: client.list("configmaps", NAMESPACE),
            lambda: client.patch("services", "kubernetes", {}, "default", subresource="status"),
        ):
            with pytest.raises(ApiError, match="forbidden"):
                await request()

    run(tmp_path, scenario)


def test_a_holder_renews_its_reports() -> None:
    stored = rejection_reports.changes({}, {}, "a", REJECTED)
    assert rejection_reports.changes(stored, {"uid-1": 1.0}, "a", REJECTED) == {}
    due = {"uid-1": rejection_reports.RENEW_S}
    assert rejection_reports.changes(stored, due, "a", REJECTED)["uid-1"] != stored["uid-1"]
    assert rejection_reports.changes(stored, due, "b", REJECTED) == {}


def test_one_namespace_cannot_displace_the_reports_of_another() -> None:
    many = {f"t{n}": Report("Service", f"tenant/s{n}", "R", "x" * 500) for n in range(5000)}
    stored = rejection_reports.changes({}, {}, "a", many | REJECTED)
    assert "uid-1" in stored
    assert 10 < len(stored) < 100
    assert rejection_reports.changes(stored, dict.fromkeys(stored, 0.0), "b", many) == {}


@pytest.mark.parametrize("text", ["", "x", "[]", "{}", '{"secrets": 1}', '{"secrets": [], "a": 1}'])
def test_an_entry_in_another_format_is_ignored(text: str) -> None:
    assert rejection_reports.read({"data": {"uid-1": text}}) == {}


def test_few_of_5000_nodes_wake_up_before_the_first_write_arrives() -> None:
    delays = [rejection_reporter.delay_s((n + 0.5) / 5000) for n in range(5000)]
    assert sum(each < min(delays) + 0.5 for each in delays) < 20
