"""Runs a node-owned command (`machinery.node_commands`), across outages of the API server."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from typing import Protocol
from urllib.parse import urlencode

from actors.tasks import alongside
from cluster.client import pod_exec
from cluster.client.errors import ClientError, UnknownOutcome, Unreachable
from cluster.client.paths import path, resource_of
from cluster.client.rest import Client
from cluster.client.timeouts import timeout
from cluster.machinery import meta, node_commands, status
from cluster.machinery.meta import Object
from cluster.machinery.node_commands import (
    CHUNK_BYTES,
    NODE_UNREACHABLE,
    Exit,
    Output,
    Reason,
    Reply,
    Request,
    Spec,
    Until,
)
from cluster.machinery.status import ApiError

API_UNREACHABLE = "APIUnreachable"
OUTAGE_S = {NODE_UNREACHABLE: 120.0, "TooManyCommands": 60.0, API_UNREACHABLE: 120.0}
"""How long a request is repeated, by the reason of its failure.

The cluster needs time to name a lost node as the cause: first for an election, if the controller
manager's leader was on that host, and then for the node's grace period.
"""
_AFTER_DEADLINE_S = 30.0
"""How long a request is still repeated once the command's own deadline has passed."""
_REQUEST_S = node_commands.WAIT_S + 25
_CANCEL_S = 10.0
_RETRY_FIRST_S = 0.05
_RETRY_MAX_S = 1.0
_HEADERS = {"Content-Type": node_commands.MEDIA_TYPE}
_TAIL_BYTES = 1 << 16
_START_CAUSES = {
    "executable file not found": "NotFound",
    "no such file or directory": "NotFound",
    "permission denied": "PermissionDenied",
    "exec format error": "InvalidProgram",
    "unable to find user": "UnknownUser",
}
"""OCI runtimes report these failures only as text."""
_RESULTS = (Reason.EXITED, Reason.OUT_OF_MEMORY, Reason.TIMED_OUT)


class Interrupted(ClientError):
    """The command has no result. It may have run, wholly or in part."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class StdinTimedOut(BrokenPipeError):
    """A write has failed after the command's deadline."""


class Command(Protocol):
    """A started command. Its methods raise ApiError and ClientError."""

    command_id: str

    async def read(self) -> Output | None:
        """Return the next output, or None after the exit."""
        ...

    async def write(self, data: bytes) -> None:
        """Write to stdin. Raises ConnectionError after the command has closed it."""
        ...

    async def close_stdin(self) -> None: ...

    async def resize(self, columns: int, rows: int) -> None: ...

    def result(self) -> Exit:
        """Return the command's own result, after `read` has returned None."""
        ...


@dataclass(frozen=True)
class Options:
    is_interactive: bool = False
    """Whether output must arrive as it is written, which takes more requests."""
    whole_stdin: bytes | None = None
    """The complete input, of at most CHUNK_BYTES. It travels with the first request."""
    size: tuple[int, int] = (0, 0)
    on_node_silent: Callable[[], Awaitable[None]] | None = None
    """Can raise an error to stop the retries, for example because the host is known to be lost."""


@contextlib.asynccontextmanager
async def start(
    client: Client, target: tuple[str, str, str], spec: Spec, options: Options
) -> AsyncIterator[Command]:
    """Run a command during the block. `target` has the pod, its namespace and the container."""
    command = _NodeCommand(client, target, spec, options)
    try:
        if await command.start():
            async with alongside(*([] if command.has_exited else [command.renew_lease()])):
                yield command
            return
    finally:
        await command.cancel()
    if spec.user or spec.has_terminal:
        raise status.bad_request("`user` and `tty` need a newer cluster: run `raykube upgrade`")
    arguments = spec.plain_arguments()
    async with pod_exec.start(client, *target, arguments, stdin=spec.has_stdin) as remote:
        plain = _PlainCommand(client, remote, spec)
        async with alongside(plain.send(options.whole_stdin)):
            yield plain


async def execute(
    client: Client, pod: Object, container: str, arguments: Sequence[str]
) -> tuple[int, str]:
    """Run a command, and return its exit code and the end of its output.

    The caller must add a timeout. Raises ApiError or ClientError.
    """
    tail = b""
    target = meta.name(pod), meta.namespace(pod), container
    async with start(client, target, Spec(tuple(arguments)), Options()) as command:
        while output := await command.read():
            tail = (tail + output[1])[-_TAIL_BYTES:]
    return command.result().code, tail.decode(errors="replace")


class _NodeCommand:
    def __init__(
        self, client: Client, target: tuple[str, str, str], spec: Spec, options: Options
    ) -> None:
        pod, namespace, container = target
        subresource = path(resource_of("pods"), namespace, pod, "exec")
        self._url = f"{subresource}?{urlencode({'container': container})}"
        self._client = client
        self._clock = client.seams.clock
        self._spec = spec
        self._options = options
        self.command_id = client.seams.randomness.randbytes(12).hex()
        self._deadline_s = self._clock.now() + spec.timeout_s
        self._outputs: deque[Output] = deque()
        self._outputs_received = 0
        self._stdin_offset = 0
        self._is_stdin_open = spec.has_stdin and options.whole_stdin is None
        self._writing = asyncio.Lock()
        self._exit: Exit | None = None
        self._can_cancel = True
        self._had_outage = False
        self._depends_on_client = self._is_stdin_open
        """Whether the command may have waited for this client's input or reads."""

    @property
    def has_exited(self) -> bool:
        return self._exit is not None

    async def start(self) -> bool:
        """Start the command, or return False if the cluster does not know this protocol."""
        options = self._options
        needs_early_reply = options.is_interactive or self._is_stdin_open
        request = Request(
            self.command_id,
            until=Until.ACCEPTED if needs_early_reply else Until.EXIT,
            spec=self._spec,
            stdin=options.whole_stdin or b"",
            closes_stdin=options.whole_stdin is not None,
            columns=options.size[0],
            rows=options.size[1],
        )
        try:
            reply = await self._exchange(request)
        except ApiError as error:
            if error.code == 400 and str(error) == node_commands.UNSUPPORTED:
                return False
            raise
        while not reply.has_started:
            if self._exit is not None:
                self.result()
            reply = await self._exchange(Request(self.command_id))
        return True

    async def read(self) -> Output | None:
        until = Until.OUTPUT if self._options.is_interactive else Until.EXIT
        while not self._outputs and self._exit is None:
            await self._fetch(until)
        if self._outputs:
            return self._outputs.popleft()
        self.result()  # An interruption must not look like the end of the output.
        return None

    async def _fetch(self, until: Until) -> None:
        # Only the pieces that the caller has read are acknowledged, which bounds the queue.
        consumed = self._outputs_received - len(self._outputs)
        await self._exchange(Request(self.command_id, until, outputs_received=consumed))

    def result(self) -> Exit:
        assert self._exit is not None
        reason = self._exit.reason
        if reason == Reason.START_ERROR:
            raise _start_error(self._exit.message)
        if reason == Reason.NOT_RUNNING:
            raise status.failure(404, reason, self._exit.message)
        if reason not in _RESULTS:
            raise Interrupted(reason, self._exit.message)
        if reason == Reason.TIMED_OUT and self._had_outage and self._depends_on_client:
            raise Interrupted(
                API_UNREACHABLE, "the command timed out after an outage had stalled it"
            )
        return self._exit

    async def write(self, data: bytes) -> None:
        async with self._writing:
            if not self._is_stdin_open:
                raise ValueError("the command's stdin is closed, or was not opened with stdin=True")
            # After a cancellation, the node's position is unknown, and more input could be lost.
            self._is_stdin_open = False
            try:
                for begin in range(0, len(data), CHUNK_BYTES):
                    await self._write_chunk(bytes(data[begin : begin + CHUNK_BYTES]))
            except ConnectionError:
                self._is_stdin_open = True
                raise
            self._is_stdin_open = True

    async def _write_chunk(self, chunk: bytes) -> None:
        request = Request(self.command_id, stdin_offset=self._stdin_offset, stdin=chunk)
        while self._exit is None:
            reply = await self._exchange(request)
            if reply.stdin_offset > self._stdin_offset:
                self._stdin_offset = reply.stdin_offset
                return
            if reply.is_stdin_broken:
                break
        if self._exit is None:  # The cause may be an eviction, which only the exit would show.
            await self._fetch(Until.EXIT)
        if self._exit is not None:
            self.result()
        if self._clock.now() > self._deadline_s:
            raise StdinTimedOut
        raise BrokenPipeError("the command has exited or closed its stdin")

    async def close_stdin(self) -> None:
        async with self._writing:
            self._is_stdin_open = False
            if self._spec.has_stdin and self._exit is None:
                await self._exchange(Request(self.command_id, closes_stdin=True))

    async def resize(self, columns: int, rows: int) -> None:
        if not self._spec.has_terminal:
            raise ValueError("the command has no terminal: start it with tty=True")
        await self._exchange(Request(self.command_id, columns=columns, rows=rows))

    async def renew_lease(self) -> None:
        """Keep the command alive while its caller neither reads nor writes."""
        while self._exit is None:
            await self._clock.sleep(node_commands.LEASE_S / 6)
            with contextlib.suppress(ApiError, ClientError):  # The caller's next call reports it.
                await self._post(Request(self.command_id))

    async def cancel(self) -> None:
        """Kill the command. If the node cannot be reached, it does so when the lease expires."""
        if self._exit is None and self._can_cancel:
            with contextlib.suppress(ApiError, ClientError, TimeoutError):
                async with timeout(self._clock, _CANCEL_S):
                    await self._post(Request(self.command_id, Until.EXIT, kills=True))

    async def _exchange(self, request: Request) -> Reply:
        """Send a request, and record the output and exit in its reply."""
        try:
            reply = await self._post_with_retries(request)
        except Exception as error:
            # After an outage or a refused start, another request would only delay the error.
            is_refusal = isinstance(error, ApiError) and error.code in (400, 401, 403)
            self._can_cancel = is_refusal and request.spec is None
            is_gone = isinstance(error, ApiError) and error.code == 404
            if is_gone and (request.spec is None or self._had_outage):
                raise Interrupted(Reason.POD_TERMINATED, str(error)) from error
            raise
        new_outputs = reply.outputs[self._outputs_received - reply.first_output :]
        self._outputs += new_outputs
        self._outputs_received += len(new_outputs)
        self._depends_on_client = self._depends_on_client or reply.was_output_blocked
        self._exit = self._exit or reply.exit
        return reply

    async def _post_with_retries(self, request: Request) -> Reply:
        began_s = self._clock.now()
        first_uncertain_s = math.inf
        delay_s = _RETRY_FIRST_S
        while True:
            sent_s = self._clock.now()
            if first_uncertain_s < math.inf:
                request = replace(request, uncertain_for_s=sent_s - first_uncertain_s)
            try:
                return await self._post(request)
            except (ApiError, Unreachable, UnknownOutcome) as error:
                reason = _outage_reason(error)
                if not reason:
                    raise
                if _may_have_arrived(error):
                    first_uncertain_s = min(first_uncertain_s, sent_s)
                if reason == NODE_UNREACHABLE and self._options.on_node_silent is not None:
                    await self._options.on_node_silent()
                limit_s = max(began_s, self._deadline_s) + _AFTER_DEADLINE_S
                if self._clock.now() > min(limit_s, began_s + OUTAGE_S[reason]):
                    waited_s = self._clock.now() - began_s
                    raise Interrupted(reason, f"gave up after {waited_s:.0f} s: {error}") from error
            self._had_outage = True
            await self._clock.sleep(delay_s)
            delay_s = min(2 * delay_s, _RETRY_MAX_S)

    async def _post(self, request: Request) -> Reply:
        body = node_commands.encode(request)
        try:
            async with timeout(self._clock, _REQUEST_S):
                # A request can wait for seconds, so it must not use the pool of short requests.
                stream = await self._client.stream("POST", self._url, headers=_HEADERS, body=body)
                with contextlib.closing(stream):
                    return node_commands.decode_reply(await stream.read())
        except TimeoutError:
            raise UnknownOutcome(f"no response within {_REQUEST_S:.0f} s") from None


def _start_error(message: str) -> ApiError:
    """Return the error of `kubectl exec`, with a cause for `ApiError.has_cause`."""
    text = f"failed to exec in container: {message}"
    error = status.failure(500, "InternalError", text, {"causes": [{"message": text}]})
    for words, reason in _START_CAUSES.items():
        if words in message.lower():
            error.status["details"]["causes"][0]["reason"] = reason
    return error


def _outage_reason(error: ApiError | ClientError) -> str:
    """Return a key of OUTAGE_S, or "" for an error that a retry would not fix."""
    if not isinstance(error, ApiError):
        return API_UNREACHABLE
    if error.reason in OUTAGE_S:
        return error.reason
    return API_UNREACHABLE if error.code == 429 or error.code >= 500 else ""


def _may_have_arrived(error: ApiError | ClientError) -> bool:
    if isinstance(error, ApiError):
        return error.code not in (429, 503)
    return isinstance(error, UnknownOutcome)


class _PlainCommand:
    """A command on a cluster of release 0.4, which kills it when its connection closes."""

    command_id = ""

    def __init__(self, client: Client, remote: pod_exec.RemoteCommand, spec: Spec) -> None:
        self._clock = client.seams.clock
        self._remote = remote
        self._deadline_s = self._clock.now() + spec.timeout_s
        self._has_timed_out = False

    async def send(self, whole_stdin: bytes | None) -> None:
        if whole_stdin is not None:
            await self.write(whole_stdin)
            await self.close_stdin()

    async def read(self) -> Output | None:
        left_s = self._deadline_s - self._clock.now()
        if left_s > 0:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(left_s if left_s < math.inf else None):
                    return await self._remote.read()
        self._has_timed_out = True
        return None

    async def write(self, data: bytes) -> None:
        await self._remote.write(data)

    async def close_stdin(self) -> None:
        await self._remote.close_stdin()

    async def resize(self, columns: int, rows: int) -> None:
        raise ValueError("the command has no terminal")

    def result(self) -> Exit:
        if self._has_timed_out:
            return Exit(Reason.TIMED_OUT)
        return Exit(Reason.EXITED, self._remote.exit_code())
