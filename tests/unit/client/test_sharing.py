"""Cached pods share their equal parts, and still have the content that the server sent."""

from __future__ import annotations

import copy
import json
import random
from typing import Any

from random_cases import cases

from cluster.client.sharing import MAX_EXAMPLES, Sharing


def pod(name: str, phase: str = "Running", workload: str = "web-") -> dict[str, Any]:
    resources = {"requests": {"cpu": "1"}, "limits": {"cpu": "1"}}
    containers = [{"name": each, "resources": resources} for each in ("a", name)]
    made = {
        "metadata": {"name": name, "generateName": workload, "labels": {"app": workload}},
        "spec": {"containers": containers},
        "status": {"phase": phase},
    }
    return json.loads(json.dumps(made))


def test_pods_of_a_workload_share_parts_even_if_other_pods_come_between() -> None:
    sharing = Sharing()
    first, _, second = map(sharing, (pod("one"), pod("other", workload="db-"), pod("two")))
    assert second["metadata"]["labels"] is first["metadata"]["labels"]
    ours, theirs = second["spec"]["containers"], first["spec"]["containers"]
    assert ours[0] is theirs[0]
    assert ours[1]["resources"] is theirs[1]["resources"]
    assert (first, second) == (pod("one"), pod("two"))


def test_a_deep_copy_can_be_modified_in_one_place() -> None:
    sharing = Sharing()
    _, shared = sharing(pod("one")), sharing(pod("two"))
    changed, expected = copy.deepcopy(shared), pod("two")
    for each in (changed, expected):
        each["spec"]["containers"][0]["resources"]["limits"]["cpu"] = "2"
    assert changed == expected


def value(rng: random.Random, depth: int) -> Any:
    kind = rng.randrange(4 if depth else 2)
    if kind < 2:
        return rng.choice([None, "", "x", "y", 0, 7])
    items = [value(rng, depth - 1) for _ in range(rng.randrange(4))]
    return items if kind == 2 else {rng.choice("abc"): item for item in items}


def test_sharing_changes_no_content_and_remembers_a_bounded_number_of_objects() -> None:
    for rng in cases(3):
        sharing = Sharing()
        texts = [
            json.dumps({"metadata": {"namespace": str(rng.randrange(600))}, "spec": value(rng, 4)})
            for _ in range(1000)
        ]
        shared = [sharing(json.loads(text)) for text in texts]
        assert [json.loads(text) for text in texts] == shared
        assert len(sharing._examples) <= MAX_EXAMPLES
