"""Try scripts/run and scripts/test on a Debian with only python3, git and CA certificates.

scripts/run must serve the page twice, scripts/test must pass, and afterwards the system must have
changed only in the clone, the kubeconfig and raykube's documented directories.
"""

from __future__ import annotations

import argparse
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Sequence

from fresh_host import changes
from fresh_host.system import ACCOUNTS, System, base_image, booted

_DOCUMENTED = (".kube/config", ".raykube", ".cache/raykube", ".local/share/raykube")
_EXIT_TIMEOUT_S = 30
"""The namespaces of a rootless cluster close 10 s after their last use."""
_FETCH = """import sys, urllib.request
direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
print(direct.open(sys.argv[1], timeout=60).read())"""


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/fresh-host", description=__doc__)
    parser.add_argument("--suite", default="bookworm", help="Debian's release (default: bookworm)")
    parser.add_argument(
        "account",
        choices=ACCOUNTS,
        help="root, a user without sudo, or root with Docker's default capabilities",
    )
    parser.add_argument("tests", nargs=argparse.REMAINDER, help="the arguments of scripts/test")
    options = parser.parse_args()
    with booted(base_image(options.suite), options.account) as system:
        problems = _check(system, options.tests)
    if problems:
        sys.exit("\n  ".join([f"fresh host, {options.account}: failed", *problems]))
    print(f"fresh host, {options.account}: both commands worked, and changed only documented paths")


def _check(system: System, tests: Sequence[str]) -> list[str]:
    """Run both commands, and return the problems."""
    allowed = [system.clone, *(f"{system.home}/{path}" for path in _DOCUMENTED)]

    def snapshot() -> changes.Snapshot:
        files = changes.snapshot(system.root, {"/proc", "/sys", "/dev", *allowed})
        return {**files, **changes.snapshot(system.root, (), "/dev/shm")}

    before = snapshot()
    with system.online():
        _serve_page(system)
        _serve_page(system)
        _output(system, ".venv/bin/raykube", "down")
        # This downloads all that the tests need, so that they cannot reach the real network.
        _output(system, "scripts/test", "--collect-only", *tests)
    exit_code = subprocess.run(system.command("scripts/test", *tests)).returncode
    problems = [f"scripts/test exited with code {exit_code}"] if exit_code else []
    deadline_s = time.monotonic() + _EXIT_TIMEOUT_S
    while system.processes() and time.monotonic() < deadline_s:
        time.sleep(0.5)
    problems += [f"still running: {command}" for command in system.processes()]
    return problems + changes.differences(before, snapshot(), allowed)


def _serve_page(system: System) -> None:
    output = _output(system, "scripts/run")
    url = re.search(r"^Open (http://\S+)", output, re.MULTILINE)
    if url is None:
        sys.exit(f"scripts/run printed no URL:\n{output}")
    page = _output(system, "python3", "-c", _FETCH, url[1])
    if "guestbook-backend" not in page:
        sys.exit(f"{url[1]} is not the guestbook:\n{page}")
    print(f"scripts/run serves the guestbook at {url[1]}", flush=True)


def _output(system: System, *words: str) -> str:
    """Run a command and return its output, or exit if it fails."""
    result = subprocess.run(
        system.command(*words),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
    )
    if result.returncode:
        sys.exit(f"{shlex.join(words)} exited with code {result.returncode}:\n{result.stdout}")
    return result.stdout


if __name__ == "__main__":
    main()
