"""Separates a cluster from the Ray job or the `uv run` that starts it."""

from collections.abc import MutableMapping


def leave_ray_job(environment: MutableMapping[str, str]) -> None:
    # Under `uv run`, Ray would upload the working directory and start our actors inside it.
    environment["RAY_ENABLE_UV_RUN_RUNTIME_ENV"] = "0"
    # A Ray job passes on its working_dir. The cluster outlives the job and must not use it.
    environment.pop("RAY_JOB_CONFIG_JSON_ENV_VAR", None)
