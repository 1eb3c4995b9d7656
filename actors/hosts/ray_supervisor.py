"""The Ray actor that runs the supervisor and serves its control requests."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import time
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import ray
from ray.exceptions import RayError

from actors import added, component, control, discovery, files, overrides, replica
from actors.component import ActorSpec
from actors.control import messages, server
from actors.errors import ActorError, HostUnavailable
from actors.fencing import Fence, Term, Verdict
from actors.hosts import priority, ray_application, ray_head, ray_memory, ray_process, ray_takeover
from actors.hosts.helper_programs import prepare_process
from actors.hosts.ray_actors import RayHost, killed_for_memory
from actors.hosts.ray_calls import ask
from actors.hosts.ray_connection import SUPERVISOR, namespace
from actors.hosts.ray_process import Place
from actors.log_file import log_to_file
from actors.placement import Machine
from actors.process_metrics import Usage
from actors.repairs import Repair, Repairs, Review
from actors.seams import system_seams
from actors.supervisor import Supervisor, with_settings
from actors.tasks import Tasks

log = logging.getLogger(__name__)

_FENCED_S = 20.0
_REVIEW_S = 2.0
_SUPERVISOR_DELAY_S = 0.2
"""How long a Ray call to the supervisor of a private head can wait. Commands use its socket."""


@dataclass(frozen=True)
class Plan:
    """The supervisor's constructor arguments, which Ray passes again when it restarts the actor."""

    name: str
    folder: str
    actors: tuple[ActorSpec, ...] | None
    """None if they are in `added.PLAN`. Ray cannot restart an actor with large arguments."""
    repairs: tuple[Repair, ...] = ()
    term: Term | None = None
    """None with a private Ray head, where no other supervisor can exist."""
    exchange_term: str = ""
    """A `module:function` that takes the directory and the term: see `Fence`."""
    review: str = ""
    """A `module:function` that takes the directory and the actors' states, and returns a Review."""


class SupervisorShell:
    """Runs the supervisor inside its Ray actor (see `ray_launch.supervisor_class`).

    After a restart, it finds the other actors by name. Never remove or rename a method of release
    0.3: to call a supervisor of that release, Ray looks them up here.
    """

    def __init__(self, plan: Plan) -> None:
        ray_process.end_with_raylet()
        ray_process.set_title(SUPERVISOR)
        prepare_process()
        self._plan = plan
        self._server: asyncio.Server | None = None
        self._usage = Usage()
        log_to_file(os.path.join(plan.folder, "logs", f"{SUPERVISOR}.log"))
        priority.raise_own(SUPERVISOR)
        ray_head.hold_files(plan.folder)
        clock = system_seams().clock
        self._repairs = Repairs(plan.repairs, clock)
        self._tasks = Tasks()
        self._review, self._is_stopping = Review(), False
        self._fence: Fence | None = None
        if plan.term is not None:
            exchange = partial(component.call, plan.exchange_term, plan.folder, plan.term)
            self._fence = Fence(plan.term, clock, ray_takeover.is_own_host_alive, exchange)
        self._addresses = discovery.addresses_for_hosts(plan.folder)
        self._planned = added.read_plan(plan.folder) if plan.actors is None else plan.actors
        self._supervisor = Supervisor(
            RayHost(namespace(plan.name), lambda: self._addresses),
            _overridden(plan.folder, self._planned),
            clock,
            publish=self._publish,
            report=self._repair,
            permitted=partial(self._fence.until, Verdict.ACT) if self._fence else None,
        )
        self._task = self._tasks.run(SUPERVISOR, self._run())

    async def ready(self) -> int:
        """Wait until the supervisor is running and return its PID. Re-raises a startup error."""
        await asyncio.shield(self._task)
        return os.getpid()

    async def _run(self) -> None:
        files.share_lock(Path(self._plan.folder, control.LOCK))  # until this process exits
        self._server = await server.serve(self._plan.folder, self._serve)
        if self._fence is not None:
            self._fence.start()
            self._tasks.run("step down", self._step_down(self._fence))
        await self._supervisor.start()
        if self._plan.term is not None:  # A private head has no memory monitor.
            self._tasks.run("earlier exits", self._record_memory_kills())
        if self._plan.review:
            self._tasks.keep("placement", self._review_placement)
        if self._plan.term is None:
            idle = partial(ray_process.when_idle, partial(time.sleep, _SUPERVISOR_DELAY_S))
            asyncio.get_running_loop().call_later(2.0, idle)  # Do not delay the call of `ready`.

    async def _review_placement(self) -> None:
        review = partial(component.call, self._plan.review, self._plan.folder)
        while True:
            await asyncio.sleep(_REVIEW_S)
            if self._may_act:
                self._review = await asyncio.to_thread(review, self._supervisor.picture())
                self._repair(ActorSpec(self._review.subject, SUPERVISOR, ()), self._review.reason)

    async def _record_memory_kills(self) -> None:
        """Ask Ray which actors it has killed, because its monitor kills the supervisor first."""
        for name in await asyncio.to_thread(killed_for_memory):
            self._supervisor.record_earlier_exit(name, ray_memory.KILLED)

    @property
    def _may_act(self) -> bool:
        return self._fence is None or self._fence.verdict is Verdict.ACT

    async def _step_down(self, fence: Fence) -> None:
        verdict = await fence.until(Verdict.EXIT, Verdict.RETIRE)
        await self._repairs.stop()
        if verdict is Verdict.EXIT:
            log.warning("exiting: Ray has declared this host lost")
            os._exit(1)
        log.warning("stopping all components: a supervisor in another Ray cluster has taken over")
        await self._stop()

    def _repair(self, spec: ActorSpec, reason: str) -> None:
        if self._may_act and not self._is_stopping:
            self._repairs.report(spec, reason)

    def _status(self) -> dict[str, Any]:
        """Return the state of all actors, including the supervisor."""
        term = self._plan.term or Term()
        own = {
            "kind": SUPERVISOR, "pid": os.getpid(), "phase": "running", "ready": self._may_act,
            "host": term.host, "addresses": term.host.split("=")[1:],
            "detail": "" if self._may_act else "waiting for Ray's head to confirm this host",
            "facts": {"term": term.number, "disk_full": files.is_disk_full(self._plan.folder),
                      "placement": dict(self._review.facts), **self._usage.sample()},
        }  # fmt: skip
        return {SUPERVISOR: own, **self._supervisor.picture()}

    def _publish(self, _picture: dict[str, Any]) -> None:
        """Write the state of all actors to `endpoints.json`, and only log any error.

        Supervision must continue if the disk is full or `raykube down` has removed the directory.
        """
        try:
            discovery.publish(self._plan.folder, self._status())
        except OSError as error:
            log.warning("failed to write %s: %s", discovery.FILE_NAME, error)

    async def place(self) -> tuple[Place, str]:
        """Return the supervisor's process identity and the path of the cluster directory on its
        host.
        """
        return ray_process.own_place(self), self._plan.folder

    async def ask(self, request: dict[str, Any]) -> Any:
        """Serve a control request from another host of the Ray cluster."""
        return await self._serve(messages.decode(request))

    async def _check_fence(self) -> None:
        if self._fence is not None:
            try:
                async with asyncio.timeout(_FENCED_S):
                    await self._fence.until(Verdict.ACT)
            except TimeoutError:
                text = "Ray's head has not confirmed the supervisor's host: nothing was changed"
                raise HostUnavailable(text) from None

    async def _serve(self, request: messages.Request[Any]) -> Any:
        match request:
            case messages.Change():
                await self._check_fence()
                return await self._change(request)
            case messages.GetStatus():
                return self._status()
            case messages.GetStates():
                return self._supervisor.picture()
            case messages.GetSpec(name):
                return added.to_dict(self._supervisor.spec(name))
            case messages.GetReplica(names, known):
                folder = self._plan.folder
                has_changed = replica.version(folder, names) != known
                return replica.read(folder, names) if has_changed else None, self._status()
            case messages.Kill(name, hold_s):
                return await self._supervisor.kill(name, hold_s=hold_s)
            case messages.Release(name):
                return await self._supervisor.release(name)
            case messages.Restart(name, hold_s):
                return await self._supervisor.restart(name, hold_s=hold_s)
            case messages.Inject(name):
                return await self._supervisor.inject(name, request.injection())
            case messages.CallOnHost(name, function, arguments):
                machine = Machine.pinned(self._supervisor.spec(name).host)
                return await asyncio.to_thread(ask, machine, function, *arguments)
            case messages.ActOnApplication():
                return await asyncio.to_thread(ray_application.serve, request)
            case messages.Stop():
                return await self._stop()
        raise ActorError(f"unknown request {request.verb!r}")

    async def _stop(self) -> None:
        self._is_stopping = True
        await self._repairs.stop()
        await self._supervisor.stop()
        asyncio.get_running_loop().call_later(0.1, _end_this_actor)

    async def _change(self, request: messages.Change) -> None:
        folder = self._plan.folder
        match request:
            case messages.Configure(name, settings):
                log.info("changing the settings of %s: %s", name, ", ".join(settings))
                overrides.add(folder, name, settings)
                await self._supervisor.configure(name, settings)
            case messages.Add(spec):
                if spec.name not in self._supervisor.picture():
                    log.info("adding %s on %s", spec.name, spec.host or "this host")
                    added.keep(folder, spec)
                    self._supervisor.add(spec)
            case messages.Replace(spec, settings):
                log.info("replacing %s, which will run on %s", spec.name, spec.host or "this host")
                added.keep(folder, spec)
                overrides.add(folder, spec.name, settings)
                settings = overrides.read(folder)[spec.name]
                await self._supervisor.replace(with_settings(spec, settings))
                self._addresses = discovery.addresses_for_hosts(folder)
            case messages.Remove(name, reason):
                log.info("removing %s: %s", name, reason or "requested by a command")
                await self._supervisor.remove(name)
                if any(spec.name == name for spec in self._planned):
                    added.keep(folder, ActorSpec(name, added.REMOVED, ()))
                else:
                    added.drop(folder, name)
            case messages.Update(spec):
                settings = overrides.read(folder).get(spec.name, {})
                self._supervisor.update(with_settings(spec, settings))
                added.keep(folder, spec)


def _overridden(folder: str, planned: Sequence[ActorSpec]) -> tuple[ActorSpec, ...]:
    """Return the specs of the planned actors and of those added later, with their current
    settings.
    """
    changed = overrides.read(folder)
    latest = {spec.name: spec for spec in (*planned, *added.read(folder))}
    actors = [spec for spec in latest.values() if spec.kind != added.REMOVED]
    return tuple(with_settings(spec, changed.get(spec.name, {})) for spec in actors)


def _end_this_actor() -> None:
    with contextlib.suppress(RayError, ValueError):
        ray.kill(ray.get_runtime_context().current_actor, no_restart=True)
