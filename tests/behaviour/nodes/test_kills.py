"""A kubelet that is killed and started again: its pods do not notice, and nothing is left behind.

`scripts/chaos kubelet` does the same for longer.
"""

from __future__ import annotations

import random

import pytest
from patience import seconds
from random_cases import first_seed
from suite.plane import Plane
from suite.runtimes import OTHER_USER, kubelet_process

import capabilities
from campaigns.kubelets.campaign import Kills

TIMES, PODS = 2, 3


@pytest.mark.parametrize(
    "as_root",
    [
        pytest.param(True, id="root", marks=pytest.mark.needs("mounts")),
        pytest.param(False, id="another user", marks=pytest.mark.more),
    ],
)
def test_pods_keep_running_when_their_kubelet_is_killed(plane: Plane, as_root: bool) -> None:
    user = None
    if not as_root and capabilities.has("other-user"):
        user = OTHER_USER
    number = 6 + as_root
    name = f"killed-{number}"
    namespace = plane.namespace(name)
    seed = first_seed()
    print(f"seed {seed}")
    with kubelet_process(plane, name, number, user) as kubelet:
        kills = Kills(plane.client, namespace, name, kubelet, random.Random(seed))
        outcome = plane.call(kills.run(TIMES, PODS), timeout_s=seconds(280))
    assert outcome.violations == []
    assert (outcome.kills, len(outcome.back_s)) == (TIMES, TIMES)
