"""Finds a node's commands by their IDs, starts each at most once, and bounds their number."""

from __future__ import annotations

import logging
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from actors.seams import Clock
from actors.tasks import Tasks
from cluster.engine.interface.containers import Container
from cluster.engine.interface.interactive import Interactive
from cluster.http.messages import Response
from cluster.kubelet.commands import buffers
from cluster.kubelet.commands.command import Command
from cluster.kubelet.commands.exits import Surroundings
from cluster.kubelet.serving import http_server
from cluster.machinery import node_commands
from cluster.machinery.node_commands import LEASE_S, Exit, Reason, Reply, Request, Spec

log = logging.getLogger(__name__)

PATH = "/commands"
COMMANDS_MAX = 1000
COMMANDS_PER_POD_MAX = 250
FINISHED_BYTES_MAX = 32 << 20
"""The memory for final replies, which a client requests again if it has not received one."""
_FINISHED_OVERHEAD_BYTES = 1000
_SWEEP_S = 10.0
_TRANSIT_S = 2.0
"""The margin for the time between a client's sending of a request and its arrival."""
_UNKNOWN = "the node does not know the command: its kubelet has restarted, or the pod was replaced"


class Pod(Protocol):
    def containers(self, name: str) -> list[Container]: ...

    def termination(self, container: Container | None) -> str: ...


class Target(NamedTuple):
    """The fields that the API server adds to a request."""

    namespace: str
    pod: str
    uid: str
    container: str
    user: str
    """An ID is no secret, so each user has separate IDs."""


Key = tuple[Target, str]
"""The target without its container, which admission may have changed, and the command's ID."""


class PodNotAdopted(Exception):
    """The kubelet has restarted, and does not track the pod's running containers yet."""


class TooManyCommands(Exception):
    pass


@dataclass(frozen=True, slots=True)
class _Finished:
    reply: Reply
    size_bytes: int
    at_s: float


class CommandTable:
    def __init__(
        self, clock: Clock, runtime: Interactive, find_pod: Callable[[Target], Pod | None]
    ) -> None:
        self._clock = clock
        self._runtime = runtime
        self._find_pod = find_pod
        self._active: dict[Key, Command] = {}
        self._finished: OrderedDict[Key, _Finished] = OrderedDict()
        self._finished_bytes = 0
        self._complete_since_s = clock.now()
        """The table has every command that was requested after this time."""
        self._tasks = Tasks(clock)
        self._tasks.keep("abandoned commands", self._sweep)

    async def stop(self) -> None:
        await self._tasks.stop()

    async def handle(self, request: http_server.Request) -> Response:
        target = Target(*(request.query.get(name, "") for name in Target._fields))
        try:
            message = node_commands.decode_request(request.body)
        except ValueError as error:
            return Response(400, str(error).encode(), "text/plain")
        try:
            reply = await self.serve(target, message)
        except PodNotAdopted:
            return Response(503, b"the kubelet is starting", "text/plain")
        except TooManyCommands as error:
            return Response(429, str(error).encode(), "text/plain")
        return Response(200, node_commands.encode(reply), node_commands.MEDIA_TYPE)

    async def serve(self, target: Target, request: Request) -> Reply:
        """Apply a request, and wait for the event that it names.

        Raises PodNotAdopted or TooManyCommands.
        """
        key = target._replace(container=""), request.command_id
        if key in self._finished:
            return self._finished[key].reply
        if key not in self._active:
            pod = self._find_pod(target)
            if request.spec is None or self._may_have_run(request, pod, target):
                # The record also keeps a delayed start from overtaking its cancellation.
                return self._finish(key, _lost(_UNKNOWN))
            self._start(key, request.spec, _observer(pod, target.container))
        reply = await self._active[key].serve(request)
        if reply.exit is not None:
            self._finish(key, reply)
        return reply

    def _may_have_run(self, request: Request, pod: Pod | None, target: Target) -> bool:
        """Return whether an earlier attempt may have started the command without this table."""
        if not request.uncertain_for_s:
            return False
        if self._clock.now() - request.uncertain_for_s - _TRANSIT_S < self._complete_since_s:
            return True
        # The earlier attempt may also have reached another pod of the same name.
        attempts = pod.containers(target.container) if pod is not None else []
        first_sent_s = self._clock.wall() - request.uncertain_for_s
        return bool(attempts) and first_sent_s < attempts[-1].started_at_s

    def _start(self, key: Key, spec: Spec, observe: Callable[[], Surroundings]) -> None:
        target, command_id = key
        if len(self._active) >= COMMANDS_MAX:
            raise TooManyCommands(f"the node runs {COMMANDS_MAX} commands: run fewer at once")
        if sum(other.uid == target.uid for other, _ in self._active) >= COMMANDS_PER_POD_MAX:
            raise TooManyCommands(
                f"the pod runs {COMMANDS_PER_POD_MAX} commands: run fewer at once"
            )
        command = self._active[key] = Command(self._clock, command_id)
        work = command.run(self._runtime, spec, observe)
        self._tasks.run("command", work, f"{command_id} of {target.namespace}/{target.pod}")

    def _finish(self, key: Key, reply: Reply) -> Reply:
        self._active.pop(key, None)
        if key not in self._finished:
            size_bytes = _FINISHED_OVERHEAD_BYTES + sum(map(buffers.size_of, reply.outputs))
            self._finished[key] = _Finished(reply, size_bytes, self._clock.now())
            self._finished_bytes += size_bytes
            self._forget_old_replies()
        return reply

    def _forget_old_replies(self) -> None:
        expiry_s = self._clock.now() - LEASE_S
        while self._finished:
            oldest = next(iter(self._finished.values()))
            if oldest.at_s > expiry_s and self._finished_bytes <= FINISHED_BYTES_MAX:
                return
            self._finished.popitem(last=False)
            self._finished_bytes -= oldest.size_bytes
            self._complete_since_s = oldest.at_s

    def _has_pod(self, target: Target) -> bool:
        try:
            return self._find_pod(target) is not None
        except PodNotAdopted:
            return True

    async def _sweep(self) -> None:
        while True:
            await self._clock.sleep(_SWEEP_S)
            self._forget_old_replies()
            for key, command in list(self._active.items()):
                target, command_id = key
                if not self._has_pod(target):
                    cause = "the pod is gone"
                elif self._clock.now() - command.last_request_s > LEASE_S:
                    cause = f"the command's client was silent for {LEASE_S:.0f} s"
                else:
                    continue
                log.info("removing command %s of pod %s: %s", command_id, target.pod, cause)
                command.cancel()
                self._finish(key, _lost(cause))


def _lost(cause: str) -> Reply:
    return Reply(is_stdin_broken=True, exit=Exit(Reason.LOST, message=cause))


def _observer(pod: Pod | None, name: str) -> Callable[[], Surroundings]:
    """Return a function that describes the container's current attempt, even after a restart."""
    if pod is None:
        return lambda: Surroundings(None)
    chosen = [each.container_id for each in pod.containers(name)[-1:]]

    def observe() -> Surroundings:
        same = (each for each in pod.containers(name) if each.container_id in chosen)
        container = next(same, None)
        return Surroundings(container, pod.termination(container))

    return observe
