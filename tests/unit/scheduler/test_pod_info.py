"""Plugins and their tests construct `PodInfo` with the arguments of any release."""

import dataclasses

import pytest

from raykube.scheduler import PodInfo

FIRST = ("pod", "uid", "namespace", "name", "labels", "priority", "terminating", "requests")


@pytest.mark.parametrize("scores", [["scored"], ["scored", "scored_incoming"]])
def test_each_argument_reaches_its_field_by_position_or_by_name(scores):
    names = [*FIRST, *scores, "ports", "affinity", "claims"]
    expected = {name: name for name in names} | {"scored_incoming": scores[-1]}
    for count in range(len(names) + 1):
        info = PodInfo(*names[:count], **{name: name for name in names[count:]})
        assert dataclasses.asdict(info) == expected
    assert dataclasses.asdict(dataclasses.replace(info, uid="new")) == expected | {"uid": "new"}
    for wrong in ("typo", "uid"):
        with pytest.raises(TypeError):
            PodInfo(*names[:-1], **{wrong: 1})
