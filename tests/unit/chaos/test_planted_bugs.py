"""Every built-in experiment has a planted bug that it must find."""

from __future__ import annotations

from importlib import resources

import pytest

from campaigns.planted.bugs import BUGS, EXPERIMENTS


def test_each_experiment_of_the_catalogue_has_a_bug_to_find() -> None:
    files = resources.files("cluster.chaos").joinpath("catalogue").iterdir()
    assert {*EXPERIMENTS} == {file.name.removesuffix(".yaml") for file in files}
    assert {*EXPERIMENTS.values()} == {*BUGS}


@pytest.mark.parametrize("bug", BUGS)
def test_what_a_bug_replaces_is_still_there(bug: str) -> None:
    with BUGS[bug]():
        pass
