"""The entry point of the `raykube` command and of `python -m raykube`."""

from __future__ import annotations

import os

from raykube import _shadowing


def main() -> None:
    _shadowing.prefer_own()
    from actors.hosts.ray_job import leave_ray_job

    leave_ray_job(os.environ)
    from cluster.cli.main import main as run

    run()


if __name__ == "__main__":
    main()
