"""Runs pytest or another command with the programs that it needs.

python -m capabilities pytest ARGUMENT...
python -m capabilities NAME,NAME COMMAND ARGUMENT...
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Sequence
from pathlib import Path

import capabilities
from capabilities import overlay, program_cache
from capabilities.catalogue import CAPABILITIES
from capabilities.program_cache import ProgramCache

_PYTEST = [sys.executable, "-m", "pytest"]
_WORKERS = 3
"""Many tests wait for events, so three workers keep two CPUs busier than two do."""


def main(names: str, *arguments: str) -> int:
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    # Hosts that run tests often reach package mirrors only.
    os.environ.setdefault("RAYKUBE_CLIENT_SOURCES", "conda-forge,upstream,pypi")
    with tempfile.TemporaryDirectory(prefix="rk-programs-") as scratch:
        if names == "pytest" and "--quick" in arguments:
            return _run_pytest(arguments)
        with program_cache.opened() as cache:
            if names == "pytest":
                _provide(cache, _selected_programs(arguments), Path(scratch))
                return _run_pytest(arguments)
            _provide(cache, capabilities.programs(names.split(",")), Path(scratch))
            if missing := capabilities.first_missing(*names.split(",")):
                sys.exit(f"this command needs {missing}: {CAPABILITIES[missing].remedy}")
            return _run(arguments)


def _selected_programs(arguments: Sequence[str]) -> list[str]:
    """Collect the tests, and return the programs of those that this host can run."""
    with tempfile.NamedTemporaryFile("r") as listing:
        # The real run reports any error in the arguments or the tests.
        command = [*_PYTEST, "--collect-only", "-qq", f"--list-programs={listing.name}", *arguments]
        subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True)
        return listing.read().split()


def _provide(cache: ProgramCache, names: Sequence[str], scratch: Path) -> None:
    """Unpack the lacking programs, and make all unpacked programs available to child processes."""
    if lacking := cache.lacking(filter(capabilities.can_unpack, names)):
        print(f"Unpacking {', '.join(lacking)} into {cache.root}", file=sys.stderr)
        failures = cache.unpack(lacking)
        for cause in dict.fromkeys(failures.values()):
            affected = ", ".join(name for name in failures if failures[name] == cause)
            print(f"failed to unpack {affected}: {cause}", file=sys.stderr)
    if capabilities.has("mounts"):
        overlay.enter(cache.root, scratch)
    else:
        cache.write_launchers(scratch / "bin")
        os.environ["PATH"] += f":{scratch}/bin"
        # Playwright's own Node.js needs an unpacked library too.
        node = Path(sysconfig.get_path("platlib"), "playwright/driver/node")
        cache.write_launcher(scratch / "bin/playwright-node", node)
        os.environ.setdefault("PLAYWRIGHT_NODEJS_PATH", str(scratch / "bin/playwright-node"))


def _run_pytest(arguments: Sequence[str]) -> int:
    workers = ["-n", str(_WORKERS)]
    if capabilities.has("network-namespaces", "ip"):
        workers = ["--tx", f"{_WORKERS}*popen//python=scripts/apart python"]
    files = tempfile.mkdtemp(prefix="rk-tests-")
    options = ["--dist=loadscope", "--no-loadscope-reorder", f"--basetemp={files}", *workers]
    options.append("--max-worker-restart=0")  # A new worker would repeat the test that crashed.
    exit_code = _run([*_PYTEST, *options, *arguments])
    if exit_code == 1:
        print(f"The files of the tests are kept in {files}", file=sys.stderr)
    else:
        _remove(files)
    return exit_code


def _remove(directory: str) -> None:
    subprocess.run(["chmod", "-R", "u+rwX", directory], capture_output=True)
    shutil.rmtree(directory, ignore_errors=True)


def _run(command: Sequence[str]) -> int:
    """Run a command, and outlive it even if a signal stops it."""
    # A script's background job ignores SIGINT. If Ray inherits that, `ray.cancel` has no effect.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with subprocess.Popen(command) as process:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # The terminal signals the command too.
        signal.signal(signal.SIGTERM, lambda *_: process.terminate())
        return process.wait()


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
