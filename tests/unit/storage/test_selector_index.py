"""Indexed lists equal scanned lists, and examine only the objects that they may return."""

from __future__ import annotations

import random

import pytest
from random_cases import first_seed

from cluster.machinery import resources, selectors
from cluster.storage import encoding, selector_index
from cluster.storage.cache import ResourceCache
from cluster.storage.selection import Selection

REQUIREMENTS = ("{}=0", "{}=1", "{}=", "{} in (0,2,9)", "{}!=1", "!{}", "{}", "{}>0")


def new_cache() -> ResourceCache:
    return ResourceCache(resources.find("configmaps"), lambda obj: dict(obj.get("data", {})))


def stored(labels: dict[str, str], **fields: str) -> bytes:
    head = {"kind": "ConfigMap", "apiVersion": "v1"}
    return encoding.encode(head | {"metadata": {"name": "n", "labels": labels}, "data": fields})


def test_indexes_agree_with_scans_at_every_revision(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(selector_index, "SCAN_MAX", 0)
    monkeypatch.setattr(selector_index, "INDEXES_MAX", 3)
    print("seed", seed := first_seed())
    rng, cache, narrowed = random.Random(seed), new_cache(), 0
    for revision in range(1, 3000):
        key = f"/{rng.choice(['n', 'n2'])}/{rng.randrange(30)}"
        labels = {name: rng.choice(["", *"012"]) for name in rng.sample("abc", rng.randrange(4))}
        value = stored(labels, **rng.choice([{}, {"node": "x"}, {"node": "y"}]))
        if revision % 1000 == 0:
            cache.replace([(key, value, revision)], revision)
        elif rng.random() < 0.2:
            cache.delete(key, revision)
        else:
            cache.put(key, value, revision)
        text = ",".join(rng.choice(REQUIREMENTS).format(name) for name in rng.choices("abc", k=2))
        fields = selectors.parse_fields(rng.choice(["", "node=x", "node=", "node!=y"]))
        selection = Selection(rng.choice(["/", "/n/"]), selectors.parse_labels(text), fields)
        at, after = max(cache.floor, revision - rng.randrange(9)), rng.choice(["", "/n/2"])
        scanned = [*cache.candidates_at(at, Selection(selection.prefix), after)]
        indexed = [*cache.candidates_at(at, selection, after)]
        assert [*filter(selection.matches, indexed)] == [*filter(selection.matches, scanned)]
        narrowed += len(indexed) < len(scanned)
    assert narrowed > 1000


@pytest.mark.parametrize("text", ["job=7", "job in (7,none)", "app=all,job=7"])
def test_a_repeated_selector_examines_only_its_matches(text: str) -> None:
    cache = new_cache()
    for number in range(1, 1000):
        cache.put(f"/n/{number}", stored({"app": "all", "job": str(number // 10)}), number)
    selection = Selection("/n/", selectors.parse_labels(text))
    counts = [len([*cache.candidates(selection)]) for _ in range(5)]
    assert counts[-1] == 10
