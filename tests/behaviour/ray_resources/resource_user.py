"""Uses resources as a pod or a Ray task, and records any that already have an owner.

Each GPU, and each unit of the other resources, is a file that its owner locks. The kernel drops the
lock when the owner dies, so this check trusts neither Ray's accounts nor the kubelet's.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import sys
import time
from pathlib import Path

UNITS = {"cpu": 16, "memory": 8, "widget": 3}
"""How many units the host has."""


def use(directory: str, who: str, units: dict[str, int], for_s: float) -> None:
    gpus = [each for each in os.environ.get("CUDA_VISIBLE_DEVICES", "").split(",") if each]
    gpus = gpus if who.startswith("pod") or units["gpu"] else []
    with contextlib.ExitStack() as held:

        def take(name: str) -> bool:
            try:
                file = held.enter_context(Path(directory, name).open("w"))
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return False
            return True

        with Path(directory, "uses").open("a") as uses:
            fcntl.flock(uses, fcntl.LOCK_EX)  # One search for free units at a time.
            problems = [f"GPU {gpu} has two owners" for gpu in gpus if not take(f"gpu-{gpu}")]
            if len(gpus) != units["gpu"]:
                problems.append(f"requested {units['gpu']} GPUs, got {gpus}")
            for name, total in UNITS.items():
                missing = units[name]
                for number in range(total):
                    missing -= bool(missing) and take(f"{name}-{number}")
                if missing:
                    problems.append(f"{name} is overcommitted")
            print(json.dumps({"who": who, "gpus": gpus, "problems": problems}), file=uses)
        time.sleep(for_s)


if __name__ == "__main__":
    use(*json.loads(sys.argv[1]))
