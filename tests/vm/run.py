"""Run a command on Debian 12 with systemd, in a virtual machine that has this checkout.

The VM is User Mode Linux, a kernel that runs as a process, so it needs neither KVM nor root. It has
one CPU, and its writes are discarded afterwards.
"""

from __future__ import annotations

import argparse
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import disk

CHECKOUT = Path(__file__).parents[2]
TESTS = """
    tests/unit/kubelet tests/behaviour/nodes tests/behaviour/pods/test_node_lifecycle.py
    tests/behaviour/pods/test_node_pods.py tests/behaviour/containers/test_node_containerd.py
    tests/behaviour/containers/test_node_images.py tests/behaviour/volumes/test_volumes.py
    tests/behaviour/volumes/test_csi.py tests/behaviour/volumes/test_nfs.py tests/behaviour/network
"""
NO_STATUS = 125
"""Exit code if the VM stopped before the command finished, as env and timeout use it."""


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/vm", description=__doc__)
    parser.add_argument("--user", action="store_true", help="as an ordinary user, not as root")
    parser.add_argument("--memory", default="5G", help="of the machine (default: 5G)")
    parser.add_argument("command", nargs=argparse.REMAINDER, help="default: the tests of nodes")
    given = parser.parse_args()
    command = given.command or ["pytest", "-q", *TESTS.split()]
    user = "user" if given.user else "root"
    with tempfile.TemporaryDirectory(prefix="raykube-vm-") as work:
        texts = {"command": shlex.join(command), "user": user, "checkout": str(CHECKOUT)}
        texts["guest.sh"] = (disk.HERE / "guest.sh").read_text()
        for name, text in texts.items():
            Path(work, name).write_text(text)
        Path(work).chmod(0o755)
        return boot(Path(work), given.memory)


def boot(work: Path, memory: str) -> int:
    """Boot the VM and return the command's exit code."""
    debian = disk.debian()
    command = [f"{debian}/{disk.KERNEL}", f"mem={memory}", "root=/dev/ubda", "rw", f"vm={work}"]
    command += [f"ubd0={work}/written,{debian}/disk", "con=null", "ssl=null", "ssl1=null,fd:1"]
    with (work / "console").open("w") as console:
        command.append(f"con0=null,fd:{console.fileno()}")
        subprocess.run(
            command, stdin=subprocess.DEVNULL, stderr=console, pass_fds=[console.fileno()]
        )
    if (work / "status").exists():
        return int((work / "status").read_text())
    print((work / "console").read_text(errors="replace")[-4000:], file=sys.stderr)
    return NO_STATUS


if __name__ == "__main__":
    sys.exit(main())
