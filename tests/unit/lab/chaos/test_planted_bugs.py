"""Every built-in experiment has a planted bug that it must find."""

from __future__ import annotations

from importlib import resources
from pathlib import Path

import pytest

from campaigns.planted.__main__ import first_crash
from campaigns.planted.bugs import BUGS, EXPERIMENTS


def test_each_catalogue_experiment_has_a_planted_bug() -> None:
    """Invariant: Each built-in experiment has a planted bug that it must find: `scripts/chaos
    planted`.

    Implemented in `campaigns.planted`. See also `test_an_experiment_detects_its_planted_bug`.
    """
    files = resources.files("cluster.lab.chaos").joinpath("catalogue").iterdir()
    assert {*EXPERIMENTS} == {file.name.removesuffix(".yaml") for file in files}
    assert {*EXPERIMENTS.values()} == {*BUGS}


@pytest.mark.parametrize("bug", BUGS)
def test_the_patch_target_of_each_planted_bug_exists(bug: str) -> None:
    with BUGS[bug]():
        pass


def test_a_patch_that_crashes_is_distinguished_from_a_fault(tmp_path: Path) -> None:
    (tmp_path / "store-0.log").write_text("OSError: No space left on device\n")
    assert first_crash(tmp_path) == ""
    (tmp_path / "scheduler-0.log").write_text("TypeError: _page() missing 1 argument\n")
    assert first_crash(tmp_path).startswith("scheduler-0 raised TypeError: _page()")
