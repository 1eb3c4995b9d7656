"""The entry point of the `raykube` command and of `python -m raykube`."""

from __future__ import annotations

import os

from raykube import _shadowing


def main() -> None:
    _shadowing.prefer_own()
    # Under `uv run`, Ray would upload the working directory and start our actors inside it.
    os.environ["RAY_ENABLE_UV_RUN_RUNTIME_ENV"] = "0"
    # A Ray job passes on its working_dir. The cluster outlives the job and must not use it.
    os.environ.pop("RAY_JOB_CONFIG_JSON_ENV_VAR", None)
    from cluster.cli.main import main as run

    run()


if __name__ == "__main__":
    main()
