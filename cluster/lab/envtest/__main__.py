"""The entry point of the `etcd` and `kube-apiserver` replacements that Go's envtest starts.

Usage: `python -m cluster.lab.envtest PROGRAM PARENT_PID [FLAG...]`.
"""

from __future__ import annotations

import os
import sys

USAGE = """raykube's {program} for envtest. It takes upstream's flags.
A flag that cannot be honoured is a warning, or an error if ignoring it would change results.
Run `raykube envtest --help` for the environment variables."""


def main(program: str, parent: int, words: list[str]) -> int:
    # envtest runs `--help` before every start, so it must not wait for the imports below.
    if "--help" in words or "-h" in words:
        print(USAGE.format(program=program))
        return 0
    if "--version" in words:
        from cluster.machinery.release import GIT_VERSION

        print(f"{'etcd for ' if program == 'etcd' else ''}Kubernetes {GIT_VERSION}")
        return 0
    from cluster.lab.envtest import process

    return process.run(program, parent, words)


if __name__ == "__main__":
    code = main(sys.argv[1], int(sys.argv[2]), sys.argv[3:])
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)  # Freeing every stored object would only delay the end of the test.
