"""Every built-in experiment has a planted bug that it must find."""

from __future__ import annotations

from importlib import resources

import pytest

from campaigns.planted.bugs import BUGS, EXPERIMENTS


def test_each_catalogue_experiment_has_a_planted_bug() -> None:
    """Invariant: Each built-in experiment has a planted bug that it must find: `scripts/chaos
    planted`.

    Implemented in `campaigns.planted`. See also `test_an_experiment_detects_its_planted_bug`.
    """
    files = resources.files("cluster.chaos").joinpath("catalogue").iterdir()
    assert {*EXPERIMENTS} == {file.name.removesuffix(".yaml") for file in files}
    assert {*EXPERIMENTS.values()} == {*BUGS}


@pytest.mark.parametrize("bug", BUGS)
def test_the_patch_target_of_each_planted_bug_exists(bug: str) -> None:
    with BUGS[bug]():
        pass
