"""gVisor as a runtime handler for the tests' containerd and dockerd.

Debian ships runsc without its shim. The runc shim can run it too, but then each container has its
own kernel, as in Docker. The pods in these tests use the host network.
"""

from __future__ import annotations

import shutil
from pathlib import Path

RUNSC = shutil.which("runsc")
HANDLER = "runsc"

SCRIPT = """#!/bin/sh
for word; do
  [ "$previous" != --bundle ] || config=$word/config.json
  previous=$word
done
[ -z "$config" ] || sed -i 's/container-type":"container"/container-type":"sandbox"/' "$config"
case " $* " in
*" kill "*)  # the shim knows only runc's words for a container that has ended
  said=$({runsc} --network=host "$@" 2>&1) && exit
  echo "$said" | sed 's/.*is not running.*/container not running/'
  exit 1
esac
exec {runsc} --network=host "$@"
"""


def install(folder: Path) -> Path:
    """Install the wrapper that replaces runc. The wrapper fails if gVisor is not installed."""
    path = folder / "runsc"
    path.write_text(SCRIPT.format(runsc=RUNSC or "false"))
    path.chmod(0o755)
    return path
