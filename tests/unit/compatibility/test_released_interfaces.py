"""The Python names, commands, flags and exit codes of every release still exist."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Callable
from functools import cache
from typing import Any

import pytest
import releases
from unit.compatibility import public_interface
from unit.compatibility.public_interface import Interface, breaks, signature_breaks, signatures_of

from actors.version import VERSION

Describe = Callable[[str], Interface]
CHECKOUT = "checkout"


@pytest.fixture(scope="module")
def describe(tmp_path_factory: pytest.TempPathFactory) -> Describe:
    @cache
    def describe_release(release: str) -> Interface:
        home = tmp_path_factory.mktemp("release")
        source = releases.PROJECT
        if release != CHECKOUT:
            source = home / "source"
            releases.unpack(release, source)
        # With no other variables, the commands cannot find a real cluster.
        environment = {"HOME": str(home), "PYTHONPATH": str(source), "PATH": os.defpath}
        command = [sys.executable, public_interface.__file__]
        output = subprocess.check_output(command, cwd=source, env=environment)
        interface: Interface = json.loads(output)
        return interface

    return describe_release


@pytest.mark.needs("git-history")
@pytest.mark.parametrize("release", releases.RELEASES)
def test_the_interface_of_a_release_still_works(describe: Describe, release: str) -> None:
    old = describe(release)
    assert {"raykube nodes remove", "cluster.client.Client.get"} <= old["signatures"].keys()
    assert old["exit_codes"]["raykube status"]
    assert "\n".join(breaks(old, describe(CHECKOUT))) == ""


@pytest.mark.needs("git-history")
def test_the_comparison_finds_the_argument_that_0_4_added_to_pod_info(describe: Describe) -> None:
    expected = "raykube.scheduler.PodInfo.__init__: scored_incoming is required"
    assert expected in breaks(describe("0.3"), describe("0.4"))


def test_no_earlier_release_is_missing_from_the_list() -> None:
    major, minor = VERSION.split(".")[:2]
    assert {f"{major}.{number}" for number in range(1, int(minor))} <= releases.RELEASES.keys()


@pytest.mark.parametrize(
    ("new", "is_compatible"),
    [
        (lambda a, b=0, *, c=0: None, True),
        (lambda a=0, b=0, c=0, d=0: None, True),
        (lambda a, b, *, c=0: None, False),
        (lambda a, d=0, b=0, *, c=0: None, False),
        (lambda a, *, b=0, c=0: None, False),
        (lambda a, /, b=0, *, c=0: None, False),
        (lambda a, b=0: None, False),
        (lambda a, b=0, *, c=0, d: None, False),
    ],
)
def test_a_signature_must_accept_every_earlier_call(new: Any, is_compatible: bool) -> None:
    [before] = signatures_of(lambda a, b=0, *, c=0: None)
    [after] = signatures_of(new)
    assert (not signature_breaks(before, after)) == is_compatible
