"""Runs one node-owned command, and serves the requests about it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import replace
from typing import Literal

from actors.seams import Clock
from actors.tasks import alongside
from cluster.client.timeouts import timeout
from cluster.engine.interface import interactive
from cluster.engine.interface.containers import RuntimeFailure
from cluster.engine.interface.interactive import Interactive, Outcome, Supervised, Supervising
from cluster.kubelet.commands import exits, plain_exec
from cluster.kubelet.commands.buffers import InputBuffer, OutputBuffer
from cluster.kubelet.commands.exits import Surroundings
from cluster.machinery.node_commands import (
    CHUNK_BYTES,
    WAIT_S,
    Exit,
    Reason,
    Reply,
    Request,
    Spec,
    Until,
)

ID_VARIABLE = "RAYKUBE_COMMAND_ID"
_TIMEOUT_MAX_S = 365 * 86400.0
_START_MIN_S = 30.0
_START_MAX_S = 120.0
_POLL_S = 0.02
_EXPECTED_EXIT_S = 15.0
"""How long a container that has begun to exit may take until its runtime reports that."""
_POSSIBLE_EXIT_S = 0.2
_POSSIBLE_EXIT_WITH_DAEMON_S = 2.0
_END_OF_FILE = b"\x04"


class Command:
    def __init__(self, clock: Clock, command_id: str) -> None:
        self._clock = clock
        self._marker = f"{ID_VARIABLE}={command_id}"
        self._running: Supervised | None = None
        self._input = InputBuffer()
        self.output = OutputBuffer()
        self._changed = asyncio.Event()
        self._size = (80, 24)
        self._has_started = False
        self._is_cancelled = False
        self._is_past_deadline = False
        self._was_output_blocked = False
        self.exit: Exit | None = None
        """Set after all output is in the buffer."""
        self.last_request_s = clock.now()

    # ---- requests

    async def serve(self, request: Request) -> Reply:
        self.last_request_s = self._clock.now()
        self.output.acknowledge(request.outputs_received)
        if request.kills:
            self.cancel()
        if request.columns and request.rows:
            self._size = (request.columns, request.rows)
            if self._running is not None:
                self._running.resize(*self._size)

        def offer_input() -> bool:
            offset = request.stdin_offset
            return self._input.offer(offset, request.stdin, is_last=request.closes_stdin)

        with contextlib.suppress(TimeoutError):
            async with timeout(self._clock, WAIT_S):
                await self._until(offer_input)
                self._notify()
                await self._until(lambda: self._has_happened(request.until))
        # An exit means that no output follows, so a reply has it only together with the output.
        is_read = request.until != Until.ACCEPTED or not self._has_started
        return Reply(
            outputs=tuple(self.output.pieces) if is_read else (),
            first_output=self.output.acknowledged,
            has_started=self._has_started,
            stdin_offset=self._input.accepted_bytes,
            is_stdin_broken=self._input.is_broken,
            was_output_blocked=self._was_output_blocked,
            exit=self.exit if is_read else None,
        )

    def cancel(self) -> None:
        """Kill the command, and discard its output."""
        self._is_cancelled = True
        self.output = OutputBuffer()
        if self._running is not None:
            self._running.kill()
        self._notify()

    def _has_happened(self, until: str) -> bool:
        if self.exit is not None:
            return True
        if until == Until.ACCEPTED:
            return self._has_started
        return self.output.size_bytes >= (1 if until == Until.OUTPUT else CHUNK_BYTES)

    def _notify(self) -> None:
        self._changed.set()
        self._changed.clear()

    async def _until(self, condition: Callable[[], object]) -> None:
        while not condition():
            await self._changed.wait()

    # ---- the process

    async def run(
        self, runtime: Interactive, spec: Spec, observe: Callable[[], Surroundings]
    ) -> None:
        """Run the command in the container that `observe` describes."""
        result = Exit(Reason.LOST, message="the kubelet has stopped or failed: see the node's log")
        try:
            result = await self._run(runtime, spec, observe)
        except RuntimeFailure as failure:
            now = await self._await_container_exit(observe, _POSSIBLE_EXIT_S)
            has_node_failed = failure.reason == "SessionFailed"
            result = exits.of_failed_start(failure.message, now, has_node_failed=has_node_failed)
        finally:
            self.exit = result
            self._input.is_broken = True
            self._input.take()
            self._notify()

    async def _run(
        self, runtime: Interactive, spec: Spec, observe: Callable[[], Surroundings]
    ) -> Exit:
        before = observe()
        if before.container is None or not before.is_running:
            return exits.of_failed_start("", before)
        container_id = before.container.container_id
        is_supervised = isinstance(runtime, Supervising)
        running = await self._start(runtime, container_id, spec)
        self._on_start(running, spec)
        deadline = self._clock.call_later(min(max(0, spec.timeout_s), _TIMEOUT_MAX_S), self._expire)
        copies = [self._copy_output("stdout", running.stdout)]
        copies.append(self._copy_output("stderr", running.stderr))
        try:
            async with alongside(*copies, self._copy_input(running.stdin, spec)) as (*outputs, _):
                outcome = await running.outcome()
                deadline.cancel()
                patience_s = self._patience_s(outcome, is_supervised=is_supervised)
                after = await self._await_container_exit(observe, patience_s)
                is_clean = outcome.has_exited or outcome.has_killed_all or not after.is_running
                if not is_clean:
                    is_clean = await plain_exec.kill_marked(
                        runtime, container_id, self._marker, is_marked=is_supervised
                    )
                if is_supervised or outcome.has_exited:  # Otherwise, the streams may never close.
                    await asyncio.gather(*outputs)
        finally:
            deadline.cancel()
            self._running = None
            await running.close()
        result = exits.of_outcome(outcome, before, after, is_past_deadline=self._is_past_deadline)
        if self._is_cancelled:  # Even if the command has exited by itself, output is missing.
            result = Exit(Reason.LOST, message="the command was cancelled")
        return replace(
            result, may_have_survivors=not is_clean, is_user_emulated=outcome.is_user_emulated
        )

    async def _start(self, runtime: Interactive, container_id: str, spec: Spec) -> Supervised:
        # A slow start is not the command's fault, so it is neither part of its time nor a result.
        limit_s = min(max(spec.timeout_s, _START_MIN_S), _START_MAX_S)
        try:
            async with timeout(self._clock, limit_s):
                if isinstance(runtime, Supervising):
                    return await runtime.supervise(container_id, spec, self._marker, self._size)
                return await plain_exec.start(runtime, container_id, spec, self._marker)
        except TimeoutError:
            text = f"the command did not start within {limit_s:.0f} s: the container may be frozen"
            raise RuntimeFailure("SessionFailed", text) from None

    def _on_start(self, running: Supervised, spec: Spec) -> None:
        self._running = running
        self._has_started = True
        if spec.has_terminal:
            running.resize(*self._size)
        if self._is_cancelled:
            running.kill()
        self._notify()

    def _expire(self) -> None:
        self._is_past_deadline = True
        if self._running is not None:
            self._running.kill()

    def _patience_s(self, outcome: Outcome, *, is_supervised: bool) -> float:
        """Return how long to wait for a container's exit, which would explain an outcome."""
        if outcome.is_container_exiting:
            return _EXPECTED_EXIT_S
        if self._is_cancelled or self._is_past_deadline or not exits.may_have_been_killed(outcome):
            return 0.0
        return _POSSIBLE_EXIT_S if is_supervised else _POSSIBLE_EXIT_WITH_DAEMON_S

    async def _await_container_exit(
        self, observe: Callable[[], Surroundings], patience_s: float
    ) -> Surroundings:
        deadline_s = self._clock.now() + patience_s
        now = observe()
        while now.is_running and not now.termination and self._clock.now() < deadline_s:
            await self._clock.sleep(_POLL_S)
            now = observe()
        return now

    async def _copy_output(
        self, name: Literal["stdout", "stderr"], source: interactive.Output | None
    ) -> None:
        while source is not None and (data := await source.read()):
            if self._is_cancelled:
                return
            self.output.append((name, data))
            self._notify()
            if self.output.is_full:
                self._was_output_blocked = True
                await self._until(lambda: not self.output.is_full)

    async def _copy_input(self, sink: interactive.Input | None, spec: Spec) -> None:
        if sink is None:
            return
        try:
            while self._input.pending or not self._input.is_complete:
                await self._until(lambda: self._input.pending or self._input.is_complete)
                if data := self._input.take():
                    self._notify()
                    await sink.write(data)
            if spec.has_terminal:  # A terminal cannot be closed in only one direction.
                await sink.write(_END_OF_FILE)
            else:
                sink.close()
        except ConnectionError:
            self._input.is_broken = True
            self._notify()
