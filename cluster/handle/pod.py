"""Commands, files, logs and ports of one container."""

from __future__ import annotations

import contextlib
import io
import os
import warnings
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path

from actors.tasks import wait_for
from cluster.client import Client, port_forward
from cluster.client.commands import Options
from cluster.handle import (
    blocking,
    causes,
    diagnostics,
    notices,
    pod_specs,
    process,
    transfers,
    waits,
)
from cluster.handle.errors import InfrastructureError
from cluster.handle.pod_specs import Command, ExitCode
from cluster.handle.pod_tracking import TrackedPod
from cluster.handle.process import AsyncProcess, CompletedCommand, Process, to_bytes
from cluster.handle.session import Session
from cluster.machinery.meta import Object
from cluster.machinery.node_commands import Transfer

AnyPath = str | os.PathLike[str]
_LINE_BYTES_MAX = 1 << 20
_DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container"


class AsyncPod:
    """The asynchronous form of `Pod`."""

    def __init__(self, session: Session, name: str, namespace: str, container: str) -> None:
        self._session, self._container = session, container
        self.name, self.namespace = name, namespace
        self._tracked = TrackedPod(name, namespace)

    async def exec(
        self,
        command: Command,
        *,
        stdin: bytes | str = b"",
        env: Mapping[str, str] | None = None,
        cwd: str = "",
        timeout_s: float | None = None,
        check: bool = False,
        user: str | int | None = None,
        output_limit: int = process.OUTPUT_BYTES_MAX,
    ) -> CompletedCommand:
        """Run a list of arguments, or a script for `sh`, as `subprocess.run` does.

        Raises subprocess.TimeoutExpired, with `check` subprocess.CalledProcessError, ApiError if
        the command cannot start, OutputLimitExceeded if a stream has more than `output_limit`
        bytes, and InfrastructureError if the command has no result.
        """
        spec = process.spec_of(command, env, cwd, user, timeout_s)
        runner = await self._runner()
        result = await runner.exec(command, spec, to_bytes(stdin), output_limit)
        if check:
            result.check_returncode()
        return result

    @contextlib.asynccontextmanager
    async def stream(
        self,
        command: Command,
        *,
        stdin: bool = False,
        env: Mapping[str, str] | None = None,
        cwd: str = "",
        timeout_s: float | None = None,
        user: str | int | None = None,
        tty: bool = False,
        size: tuple[int, int] = (80, 24),
    ) -> AsyncIterator[AsyncProcess]:
        """Run a command during the `with` block. Writing to the command requires `stdin` or `tty`.

        With `tty`, the command gets a terminal, whose `size` is in columns and rows.
        """
        process.check_size(*size)
        spec = process.spec_of(command, env, cwd, user, timeout_s)
        spec = replace(spec, has_stdin=bool(stdin or tty), has_terminal=bool(tty))
        options = Options(is_interactive=True, size=size)
        runner = await self._runner()
        async with self._session.enter(partial(runner.start, spec=spec, options=options)) as remote:
            yield AsyncProcess(runner, remote, spec)

    async def read_file(
        self,
        path: AnyPath,
        *,
        timeout_s: float | None = None,
        user: str | int | None = None,
        output_limit: int = process.OUTPUT_BYTES_MAX,
    ) -> bytes:
        """Return the content of a file. All transfers raise OSError and InfrastructureError."""
        content = process.BoundedBuffer(output_limit)
        transfer = Transfer("read", os.fspath(path))
        await transfers.run(await self._runner(), transfer, timeout_s, stdout=content, user=user)
        return content.getvalue()

    async def write_file(
        self,
        path: AnyPath,
        content: bytes | str,
        *,
        timeout_s: float | None = None,
        user: str | int | None = None,
    ) -> None:
        """Write a file, and create its parent directories."""
        source = io.BytesIO(to_bytes(content))
        transfer = Transfer("write", os.fspath(path))
        await transfers.run(await self._runner(), transfer, timeout_s, stdin=source, user=user)

    async def upload(
        self,
        source: AnyPath,
        destination: AnyPath,
        *,
        timeout_s: float | None = None,
        follow_links: bool = False,
    ) -> None:
        """Copy a local file or directory into the container. `destination` names the copy.

        A file can also be copied into an existing directory. With `follow_links`, the symbolic
        links in a directory are replaced with their targets.
        """
        paths = Path(source), os.fspath(destination)
        await transfers.upload(await self._runner(), *paths, timeout_s, follow_links=follow_links)

    async def download(
        self,
        source: AnyPath,
        destination: AnyPath,
        *,
        timeout_s: float | None = None,
        follow_links: bool = False,
    ) -> None:
        """Copy a file or directory out of the container, in the same way as `upload`."""
        paths = os.fspath(source), Path(destination)
        await transfers.download(await self._runner(), *paths, timeout_s, follow_links=follow_links)

    async def logs(self, *, tail: int | None = None, previous: bool = False) -> str:
        """Return the container's log, or only its last `tail` lines. Raises ApiError."""
        target = await self._target()
        return await self._session.call(
            lambda client: diagnostics.read_log(client, *target, tail=tail, previous=previous)
        )

    async def follow_logs(self, *, tail: int | None = None) -> AsyncGenerator[str, None]:
        """Yield the log's lines, without line breaks, until the container exits."""
        target, rest = await self._target(), b""
        async with self._session.enter(
            lambda client: diagnostics.open_log(client, *target, tail=tail, follow=True)
        ) as stream:
            chunks = stream.chunks()
            while chunk := await self._session.call(lambda _: anext(chunks, b"")):
                *lines, rest = (rest + chunk).split(b"\n")
                if len(rest) > _LINE_BYTES_MAX:
                    lines, rest = [*lines, rest], b""
                for line in lines:
                    yield line.decode(errors="replace")
        if rest:
            yield rest.decode(errors="replace")

    @contextlib.asynccontextmanager
    async def port_forward(self, port: int, local_port: int = 0) -> AsyncIterator[tuple[str, int]]:
        """Yield a loopback host and port that lead to a TCP port of the pod during the block."""
        if not (isinstance(port, int) and 0 < port < 65536):
            raise ValueError(f"expected a port number from 1 to 65535, found {port!r}")
        await self.get()  # A wrong name must fail here, and not in each connection.
        async with self._session.enter(
            lambda client: port_forward.serve(client, self.name, self.namespace, port, local_port)
        ) as address:
            yield address

    async def get(self) -> Object:
        """Return the Pod object. Raises ApiError."""
        return await self._session.call(self._tracked.get)

    async def wait(self, timeout_s: float = waits.WAIT_S) -> ExitCode:
        """Wait for the container's exit code, whose `reason` is "Exited" or "OOMKilled".

        Raises InfrastructureError if the cluster stops the container, TimeoutError or RuntimeError.
        """
        *_, container = await self._target()
        pod = await self._until(
            lambda pod: pod_specs.exit_code(pod, container) is not None, "exit", timeout_s
        )
        code = pod_specs.exit_code(pod, container)
        assert code is not None
        return code

    @property
    def _uid(self) -> str:
        """The UID of a pod from `run`. A handle from `Cluster.pod` follows a name, and has none."""
        return self._tracked.uid

    async def _fate(self, client: Client, patience_s: float = 0) -> InfrastructureError | None:
        """Return why the cluster has stopped or lost the pod. Runs on the connection's thread.

        A kubelet reports an eviction only after the kill, so wait up to `patience_s` for a cause.
        """
        fate = await self._tracked.fate(client)
        if fate is None and patience_s and self._tracked.latest:
            try:
                await wait_for(self._tracked.until(client, pod_specs.has_finished), patience_s)
            except InfrastructureError as error:
                return error
            except TimeoutError:
                return None
        return fate

    async def _await_start(self, timeout_s: float) -> None:
        try:
            pod = await self._until(pod_specs.has_started, "start", timeout_s)
        except RuntimeError as error:
            find = partial(causes.pod_warnings, name=self.name, namespace=self.namespace)
            for warning in await self._session.call(find):
                error.add_note(f"event {warning}")
            raise
        await self._warn_about_images(pod)

    async def _warn_about_images(self, pod: Object) -> None:
        images = notices.replaced_images(pod)
        if not images:
            return
        is_default = partial(notices.replaces_images_by_default, node_name=pod["spec"]["nodeName"])
        if await self._session.call(is_default):
            warnings.warn(
                f"the host's files have replaced the image {', '.join(images)}, because its "
                "registry is unreachable; run `raykube images load`, or start the cluster with "
                "`--host-files never`",
                RuntimeWarning,
                stacklevel=1,
            )

    async def _until(self, check: Callable[[Object], bool], verb: str, timeout_s: float) -> Object:
        async def wait(client: Client) -> Object:
            tracked = await self._tracked.pinned(client)
            try:
                return await wait_for(tracked.until(client, check), timeout_s)
            except TimeoutError:
                if fate := await tracked.fate(client):
                    raise fate from None
            if check(tracked.latest):
                return tracked.latest
            cause = await causes.explain(client, tracked.latest)
            raise TimeoutError(f"pod {self.name} did not {verb} within {timeout_s:g} s: {cause}")

        return await self._session.call(wait)

    async def _target(self) -> tuple[str, str, str]:
        """Return the pod's name, its namespace, and the container that kubectl would choose."""
        if not self._container:
            pod = await self.get()
            annotated = (pod["metadata"].get("annotations") or {}).get(_DEFAULT_CONTAINER)
            names = [each["name"] for each in pod["spec"]["containers"]]
            self._container = str(annotated if annotated in names else names[0])
        return self.name, self.namespace, self._container

    async def _runner(self) -> process.Runner:
        return process.Runner(self._session, await self._target(), self._fate)


class Pod(blocking.Blocking[AsyncPod]):
    """A container of a pod, from `Cluster.run` or `Cluster.pod`."""

    def __init__(self, wrapped: AsyncPod) -> None:
        super().__init__(wrapped)
        self.name, self.namespace = wrapped.name, wrapped.namespace

    exec = blocking.method(AsyncPod.exec)
    stream = blocking.context(AsyncPod.stream, Process)
    read_file = blocking.method(AsyncPod.read_file)
    write_file = blocking.method(AsyncPod.write_file)
    upload = blocking.method(AsyncPod.upload)
    download = blocking.method(AsyncPod.download)
    logs = blocking.method(AsyncPod.logs)
    follow_logs = blocking.iterator(AsyncPod.follow_logs)
    port_forward = blocking.context(AsyncPod.port_forward, lambda address: address)
    get = blocking.method(AsyncPod.get)
    wait = blocking.method(AsyncPod.wait)
