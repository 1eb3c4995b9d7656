"""Our scheduler makes the decisions that were recorded from kube-scheduler 1.36."""

from __future__ import annotations

import pytest
from fuzz.scheduler import recording, replay

from cluster.scheduler.plugins import image_locality

DEFAULT_SEEDS = 18
SEEDS = [
    pytest.param(seed, marks=() if seed < DEFAULT_SEEDS else pytest.mark.more)
    for seed in recording.seeds()
]


@pytest.mark.parametrize("seed", SEEDS)
def test_nodes_scores_messages_and_victims_agree_with_kube_scheduler(seed: int) -> None:
    print(f"replay: scripts/fuzz scheduler --seeds {seed}")
    replay.compare(seed, recording.load(seed))


def test_a_wrong_score_is_a_difference(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(image_locality, "MIN_BYTES", 0)
    with pytest.raises(replay.Difference):
        replay.compare(0, recording.load(0))
