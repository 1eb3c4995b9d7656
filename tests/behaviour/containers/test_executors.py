"""The built-in executor gives a container what runc gives it, with and without root."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import executor_probes
import other_user
import pytest
from patience import seconds

from cluster.engine import records

pytestmark = pytest.mark.needs("mounts", "runc", "busybox")
USER, SUBORDINATE_IDS = 54321, 7_000_000
WITH_LOOPBACK = (
    "sh",
    "-c",
    'ip link set lo up && ip address add 10.9.0.1 dev lo && exec "$@"',
    "sh",
)


@pytest.fixture
def directory() -> Iterator[Path]:
    """Create a directory that another user can reach, unlike `tmp_path`."""
    path = Path(tempfile.mkdtemp(prefix="raykube-test-"))
    os.chown(path, USER, USER)
    yield path
    records.remove_tree(str(path))


def start(executor: str, directory: Path, *, as_root: bool) -> subprocess.Popen[str]:
    program = [*WITH_LOOPBACK, sys.executable, executor_probes.__file__, executor]
    command = ["unshare", "--net", *program, str(directory / executor)]
    if not as_root:  # The namespaces of a rootless cluster.
        command[1:1] = ["--mount", "--pid", "--ipc", "--fork", "--kill-child", "--mount-proc"]
        waiting = ["unshare", "--user", "sh", "-c", 'echo; read line; exec "$@"', "sh"]
        command = other_user.command(USER, *waiting, *command)
        command.remove("--no-new-privs")  # Containers would inherit it.
    process = subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd="/"
    )
    assert process.stdin is not None
    assert process.stdout is not None
    if not as_root:  # Do what newuidmap does with a range in /etc/subuid.
        process.stdout.readline()
        for name in ("uid_map", "gid_map"):
            Path(f"/proc/{process.pid}/{name}").write_text(f"0 {USER} 1\n1 {SUBORDINATE_IDS} 65536")
        process.stdin.write("\n")
        process.stdin.flush()
    return process


@pytest.mark.parametrize("as_root", [True, False], ids=["root", "ordinary user"])
@pytest.mark.needs("other-user")
def test_probes_give_the_same_results_under_runc_and_the_built_in_executor(
    directory: Path, as_root: bool
) -> None:
    with (
        start("builtin", directory, as_root=as_root) as first,
        start("runc", directory, as_root=as_root) as second,
    ):
        outputs = [each.communicate(timeout=seconds(120))[0] for each in (first, second)]
    builtin, runc = map(json.loads, outputs)
    print(f"{len(builtin)} probes")
    assert len(builtin) >= 60
    assert builtin.keys() == runc.keys()
    wrong = {
        name: {"builtin": found, "runc": runc[name][0], "expected": expected}
        for name, (found, expected) in builtin.items()
        if found != runc[name][0] or expected not in (None, found)
    }
    assert not wrong, json.dumps(wrong, indent=1)
