"""raykube raises the CPU priority only of its own processes."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from actors.hosts import priority, ray_head

WORKER = """
import os, sys
from actors.hosts import priority, ray_head
session = os.getsid(0) if sys.argv[1] == "private" else 1
ray_head.save(ray_head.RayHead(os.environ[ray_head.MARKER], "", session, ""))
os.setpriority(os.PRIO_PROCESS, 0, 0)
priority.raise_own("store")
print(os.nice(0), open("/proc/self/autogroup").read().split()[-1])
"""


@pytest.mark.needs("priorities", "autogroups")
@pytest.mark.parametrize(
    ("raylet", "setting", "process_and_session"),
    [("private", "", "-10 -10"), ("foreign", "", "-10 0"), ("private", "normal", "0 0")],
)
def test_only_the_session_of_a_private_ray_head_is_raised(
    tmp_path: Path, raylet: str, setting: str, process_and_session: str
) -> None:
    environment = os.environ | {ray_head.MARKER: str(tmp_path), priority.VARIABLE: setting}
    output = subprocess.check_output(
        [sys.executable, "-c", WORKER, raylet], env=environment, start_new_session=True, text=True
    )
    assert output.strip() == process_and_session
