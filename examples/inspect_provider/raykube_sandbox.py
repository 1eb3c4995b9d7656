"""A sandbox provider for Inspect (`pip install inspect-ai`) that runs each sample in a pod.

Import this module in a task's file, and pass `sandbox=("raykube", IMAGE)` to the `Task`.
"""

import asyncio
import functools
import subprocess

from inspect_ai.util import (
    ExecResult,
    OutputLimitExceededError,
    SandboxEnvironment,
    SandboxEnvironmentLimits,
    sandboxenv,
)

import raykube

LIFETIME_S = 3600
"""The cluster deletes a pod after this time, in case the evaluation was killed."""
connect = functools.cache(raykube.connect)


@sandboxenv(name="raykube")
class RaykubeSandbox(SandboxEnvironment):
    def __init__(self, pod: raykube.AsyncPod) -> None:
        super().__init__()
        self.pod = pod

    @classmethod
    async def sample_init(cls, task_name, config, metadata):
        kube = await asyncio.to_thread(connect)
        image = config or "python:3.15-slim"
        pod = await kube.aio.run(image, ["sleep", "infinity"], lifetime_s=LIFETIME_S)
        return {"default": cls(pod)}

    @classmethod
    async def sample_cleanup(cls, task_name, config, environments, interrupted):
        for environment in environments.values():
            await environment.as_type(cls).pod.terminate()

    async def exec(
        self,
        cmd,
        input=None,
        cwd=None,
        env=None,
        user=None,
        timeout=None,
        timeout_retry=True,
        concurrency=True,
    ):
        try:
            result = await self.pod.exec(
                cmd,
                stdin=input or b"",
                cwd=cwd or "",
                env=env,
                user=user,
                timeout_s=timeout,
                output_limit=SandboxEnvironmentLimits.MAX_EXEC_OUTPUT_SIZE,
            )
        except subprocess.TimeoutExpired as error:
            raise TimeoutError(str(error)) from error
        except raykube.OutputLimitExceeded as error:
            limit = SandboxEnvironmentLimits.MAX_EXEC_OUTPUT_SIZE_STR
            raise OutputLimitExceededError(limit, _text(error.stdout + error.stderr)) from error
        except raykube.ApiError as error:
            if error.has_cause("PermissionDenied"):
                raise PermissionError(str(error)) from error
            if error.has_cause("NotFound") or error.has_cause("UnknownUser"):
                return ExecResult(False, 127, "", str(error))
            raise  # An InfrastructureError fails the sample, which then gets no score.
        code = result.returncode
        return ExecResult(code == 0, code, _text(result.stdout), _text(result.stderr))

    async def write_file(self, file, contents, *, user=None):
        await self.pod.write_file(file, contents, user=user)

    async def read_file(self, file, text=True, *, user=None):
        limits = SandboxEnvironmentLimits
        try:
            data = await self.pod.read_file(file, user=user, output_limit=limits.MAX_READ_FILE_SIZE)
        except raykube.OutputLimitExceeded as error:
            raise OutputLimitExceededError(limits.MAX_READ_FILE_SIZE_STR, None) from error
        return data.decode() if text else data


def _text(output: bytes) -> str:
    return output.decode(errors="replace")
