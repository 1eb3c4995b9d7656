"""Tests of the differential fuzzer itself."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Any

import pytest
from fuzz.differential import comparison, known
from fuzz.differential.comparison import Response
from fuzz.differential.runner import Runner, Server
from fuzz.differential.scenarios import Request
from unit.apiserver.api_fixture import RunningApi

DOCS = Path(__file__).parents[2] / "docs"
PAGES = ("reference/differences.md", "internals/differential-fuzzing.md")


def unexplained(ours: Response, peer: Response) -> list[str]:
    found = comparison.compare("Pod", Request("update", "/", {}), ours, peer)
    return [f"{d.aspect} {d.place}" for d in found if known.explanation(d) is None]


def owned(manager: str) -> Response:
    entry = {"manager": manager, "operation": "Update", "fieldsV1": {"f:spec": {"f:a": {}}}}
    return Response(200, {"metadata": {"managedFields": [entry]}})


def invalid(*fields: str) -> Response:
    causes = [{"field": field, "reason": "FieldValueInvalid"} for field in fields]
    return Response(422, {"reason": "Invalid", "details": {"causes": causes}})


def stored(**fields: Any) -> Response:
    return Response(200, fields)


@pytest.mark.parametrize(
    ("ours", "peer", "found"),
    [
        (stored(), invalid("a"), ["outcome a (200, peer 422)"]),
        (Response(200, {}, ("a: Kubernetes rejects x",)), invalid("a"), []),
        (
            Response(200, {}, ("a: Kubernetes rejects x",)),
            stored(),
            ["warning a: Kubernetes rejects x"],
        ),
        (invalid("a"), Response(400, {}), ["status 422, peer 400"]),
        (invalid("a"), invalid("a", "b"), ["cause b FieldValueInvalid (only peer)"]),
        (stored(a=1), stored(a=True), ["object a"]),
        (stored(), stored(a=None), ["object a"]),
        (stored(a=1), stored(a=None), ["object a"]),
        (stored(), stored(a={}), ["object a"]),
        (owned("alpha"), owned("beta"), ["managedFields spec.a"]),
        (stored(), Response(200, {}, ("careful",)), ["warning careful"]),
        (Response(200, {}, (), True), Response(200, {}, (), False), ["write new resourceVersion"]),
    ],
)
def test_each_aspect_is_compared(ours: Response, peer: Response, found: list[str]) -> None:
    assert unexplained(ours, peer) == found


@pytest.mark.parametrize(("spec", "is_known"), [({"a": []}, True), ({"a": [1], "b": []}, False)])
def test_an_empty_value_explains_only_its_own_field(spec: dict[str, Any], is_known: bool) -> None:
    ours, peer = owned("alpha"), owned("beta")
    for response in (ours, peer):
        response.body["metadata"]["managedFields"][0]["apiVersion"] = "v1"
    [found] = comparison.compare("Pod", Request("merge-patch", "/", {"spec": spec}), ours, peer)
    assert (known.explanation(found) is not None) == is_known


def test_every_known_difference_is_documented() -> None:
    lines = [line for page in PAGES for line in (DOCS / page).read_text().splitlines()]
    rows = {line.split("|")[1].strip() for line in lines if line[:2] == "| "}
    assert {entry["name"] for entry in known.table()} <= rows


@pytest.mark.more
def test_a_run_finds_a_planted_difference_and_leaves_nothing_behind(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    with contextlib.ExitStack() as stack:
        servers = []
        for disabled in ([], ["DefaultTolerationSeconds"]):
            api = RunningApi(tmp_path_factory.mktemp("api"), disable_admission_plugins=disabled)
            stack.callback(api.close)
            servers.append(stack.enter_context(contextlib.closing(Server(api.kubeconfig))))
        runner = Runner(*servers)
        with runner.prepared():
            for seed in range(60):
                runner.run(seed)
        assert "object: Pod spec.tolerations" in runner.results.findings
        for path in ("namespaces", "pods", "nodes", "persistentvolumes"):
            assert runner.token not in servers[1].send(Request("get", f"/api/v1/{path}"))[1]
