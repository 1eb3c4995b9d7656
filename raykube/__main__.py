"""The entry point of the `raykube` command and of `python -m raykube`."""

from __future__ import annotations

import atexit
import gc
import os
import sys

from raykube import _platform, _shadowing


def main() -> None:
    try:
        _platform.check()
    except ImportError as error:
        sys.exit(str(error))
    # A command's objects are mostly those of modules. Scanning them, also at exit, only takes time.
    gc.set_threshold(50_000)
    atexit.register(gc.freeze)
    _shadowing.prefer_own()
    from actors.hosts.ray_job import leave_ray_job

    leave_ray_job(os.environ)
    from cluster.cli.main import main as run

    run()


if __name__ == "__main__":
    main()
