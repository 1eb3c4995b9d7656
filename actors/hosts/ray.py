"""The Ray host, which runs each actor as a detached, named Ray actor in its own process.

Ray places, starts, finds and kills the processes. All other traffic uses raykube's own connections.
Ray's automatic restart is used only for the supervisor, because it has no back-off and never
retries a constructor that raises an exception.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import threading
import time
import warnings
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import ray
from ray.exceptions import RayError, RayTaskError

from actors import added, collector, component, control, discovery, files, overrides, replica
from actors.component import ActorSpec, Health
from actors.errors import ActorError, ComponentFailed, HostUnavailable, JoinRefused, MachineAway
from actors.fencing import Fence, Term, Verdict
from actors.group import ComponentGroup, seams_for
from actors.hosts import priority, ray_cluster, ray_head, ray_lean, ray_process, ray_takeover
from actors.hosts.child import ChildGroup
from actors.hosts.cpu_wait import CpuWait
from actors.hosts.helper_programs import prepare_process
from actors.hosts.local_probes import ProbeClient, ProbeServer
from actors.hosts.ray_process import Place
from actors.injection import Evidence, Injection, inject
from actors.log_file import log_to_file
from actors.placement import Machine, find
from actors.process_metrics import Usage
from actors.repairs import AWAY, Repair, Repairs
from actors.seams import system_seams
from actors.supervisor import Supervisor, with_settings
from actors.tasks import Tasks

log = logging.getLogger(__name__)

SUPERVISOR = "supervisor"
_ASK_TIMEOUT_S = 60.0
_SHIPPED_AT_ONCE = 16
_KILL_TIMEOUT_S = 20.0
_CHANGES = ("configure", "add", "replace", "remove")
"""The requests that change a cluster's set of actors or their settings."""
_FENCED_S = 20.0
_LOOK_S = 2.0
"""How often to check that the host of a starting actor is still in the Ray cluster."""
_DISPATCH_DELAY_MAX_S = 1.0
"""How long a Ray call can wait while the supervisor is connected to the actor's probe socket."""
_SUPERVISOR_DELAY_S = 0.2
"""How long a Ray call to the supervisor of a private head can wait. Commands use its socket."""
_PERHAPS_STARVED = 0.75
"""The share of a remote actor's silence that is assumed to be a wait for a CPU."""


class ActorShell:
    """Runs the components of one spec inside a Ray actor. The constructor never raises.

    Never remove or rename a method: during an upgrade, Ray looks up an older release's methods here
    by name.
    """

    def __init__(self, spec: ActorSpec) -> None:
        ray_process.end_with_raylet()
        prepare_process()
        ray_lean.allow_unused_imports()
        self._spec = spec
        self._group: ComponentGroup | ChildGroup | None = None
        self._starting: asyncio.Task[dict[str, Any]] | None = None
        self._end = asyncio.Event()
        self._usage = Usage()
        self._probes = ProbeServer(self.health, self._reduce_wakeups)

    async def pid(self) -> int:
        return os.getpid()

    async def start(self) -> dict[str, Any]:
        """Start the components.

        This is idempotent, because a restarted supervisor calls it again.
        """
        if self._starting is None:
            self._starting = Tasks().run("start", self._start(), self._spec.name)
        return await asyncio.shield(self._starting)

    async def _start(self) -> dict[str, Any]:
        if self._spec.log_file:
            log_to_file(self._spec.log_file)
        collector.calm()
        priority.raise_own(self._spec.kind)
        log.info("%s starts as process %d", self._spec.name, os.getpid())
        spec = self._spec
        self._group = ChildGroup(spec) if spec.launcher else ComponentGroup(spec, seams_for(spec))
        facts = await self._group.start()
        await self._probes.start()
        return facts

    def _reduce_wakeups(self) -> None:
        ray_process.when_idle(partial(self._probes.wait_while_connected, _DISPATCH_DELAY_MAX_S))

    async def ended(self) -> None:
        """Block until the actor stops. The supervisor detects a crash when this call fails."""
        await self._end.wait()

    async def health(self) -> Health:
        health = await self._group.health() if self._group else Health(False, "starting")
        facts = {**self._usage.sample(), "faults": inject.active(), **health.facts}
        return replace(health, facts=facts)

    async def stop(self) -> None:
        if self._group:
            await self._group.stop()
        self._probes.stop()
        self._end.set()


class RayActor:
    """The supervisor's handle to one `ActorShell`. It converts Ray's errors to ActorError."""

    def __init__(self, handle: Any, place: Place) -> None:
        self._handle = handle
        self._place = place
        self.pid = place.pid
        self._waits = CpuWait(self.pid) if place.is_here else None
        self._asked_s = time.monotonic()
        self._probes = ProbeClient(self.pid) if place.is_here else None

    async def start(self) -> Mapping[str, Any]:
        facts: Mapping[str, Any] = await _call(self._handle.start)
        return facts

    async def ended(self) -> str:
        try:
            await _call(self._handle.ended)
        except ActorError as error:
            return str(error)
        finally:
            self._pause_probes()
        return "stopped"

    async def health(self) -> Health:
        if self._probes is not None and (found := await self._probes.health()) is not None:
            return found
        health: Health = await _call(self._handle.health)
        return health

    def _pause_probes(self) -> None:
        if self._probes is not None:
            self._probes.pause()

    def starved_s(self) -> float:
        """Return how long the actor has waited for a CPU since the last call.

        For an actor on another host, the result is an estimate.
        """
        if self._waits is not None:
            return self._waits.since_last_s()
        now_s, asked_s = time.monotonic(), self._asked_s
        self._asked_s = now_s
        return (now_s - asked_s) * _PERHAPS_STARVED

    async def stop(self) -> None:
        self._pause_probes()
        try:
            async with asyncio.timeout(25):
                await _call(self._handle.stop)
        except TimeoutError:
            log.warning("process %d did not stop in time: killing it", self.pid)
        finally:
            await self.kill()

    async def kill(self) -> None:
        """Kill the actor's process with SIGKILL, and then remove the actor from Ray.

        If Ray's head is down, only a local process is killed, because calls to other hosts would
        block.
        """
        if self._place.is_here:
            ray_process.end_here(self._place)
        if not await ray_cluster.has_head():
            log.warning("cannot remove process %d from Ray: the head does not respond", self.pid)
            return
        if not self._place.is_here:
            await self._kill_elsewhere()
        with contextlib.suppress(RayError, ValueError):
            ray.kill(self._handle, no_restart=True)

    async def inject(self, injection: Injection) -> dict[str, Evidence]:
        self._pause_probes()
        call = self._handle.__ray_call__
        evidence: dict[str, Evidence] = await _call(call, inject.inject_from_thread, injection)
        return evidence

    async def _kill_elsewhere(self) -> None:
        """Kill a remote process from a Ray task on its host, because a paused process ignores
        Ray.
        """
        with contextlib.suppress(RayError, HostUnavailable, TimeoutError):
            async with asyncio.timeout(_KILL_TIMEOUT_S):
                there = await asyncio.to_thread(ray_cluster.on, self._place.pin)
                end = ray.remote(ray_process.end_here).options(num_cpus=0, max_retries=0, **there)
                await end.remote(self._place)


async def _call(method: Any, *arguments: Any) -> Any:
    try:
        return await method.remote(*arguments)
    except RayError as error:
        cause = getattr(error, "cause", None)
        if isinstance(cause, ActorError):
            raise cause from error
        raise ComponentFailed(_first_line(error)) from error


def _first_line(error: Exception) -> str:
    lines = [line.strip() for line in str(error).splitlines() if line.strip()]
    return f"{type(error).__name__}: {lines[-1] if lines else ''}"


class RayHost:
    """Spawns detached named actors in one Ray namespace."""

    def __init__(self, namespace: str) -> None:
        self._namespace = namespace
        self._shell = ray.remote(ActorShell)
        self._tasks = Tasks()

    async def spawn(self, spec: ActorSpec) -> RayActor:
        """Create the actor.

        Raises MachineAway if its host is missing, because Ray would otherwise wait for the host
        silently.
        """
        await _look_for(spec.host)
        there = await asyncio.to_thread(ray_cluster.on, spec.host)
        handle = self._shell.options(
            name=spec.name,
            namespace=self._namespace,
            lifetime="detached",
            get_if_exists=True,
            num_cpus=0,
            max_restarts=0,
            max_task_retries=0,
            **there,
        ).remote(spec)
        place = handle.__ray_call__  # This also works for actors of older releases.
        call = _call(place, ray_process.own_place)
        placing = self._tasks.run("place", call, spec.name, expected=ActorError)
        try:
            while not (await asyncio.wait({placing}, timeout=_LOOK_S))[0]:
                await _look_for(spec.host)
            return RayActor(handle, await placing)
        except MachineAway:
            ray.kill(handle, no_restart=True)
            raise
        finally:
            placing.cancel()


async def _look_for(pin: str) -> None:
    """Raise HostUnavailable if Ray's head is down, or MachineAway if the host is missing."""
    if not await ray_cluster.has_head():
        raise HostUnavailable("Ray's head does not respond")
    if pin and find(Machine.pinned(pin), await asyncio.to_thread(machines)) is None:
        raise MachineAway(f"{pin.partition('=')[2]} {AWAY}")


@dataclass(frozen=True)
class Plan:
    """The supervisor's constructor arguments, which Ray passes again when it restarts the actor."""

    name: str
    folder: str
    actors: tuple[ActorSpec, ...]
    repairs: tuple[Repair, ...] = ()
    term: Term | None = None
    """None with a private Ray head, where no other supervisor can exist."""
    exchange_term: str = ""
    """A `module:function` that takes the directory and the term: see `Fence`."""


class SupervisorShell:
    """The Ray actor that runs the supervisor.

    After a restart, it finds the other actors by name.
    """

    def __init__(self, plan: Plan) -> None:
        ray_process.end_with_raylet()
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
        self._fence: Fence | None = None
        if plan.term is not None:
            exchange = partial(component.call, plan.exchange_term, plan.folder, plan.term)
            self._fence = Fence(plan.term, clock, ray_takeover.is_own_host_alive, exchange)
        self._supervisor = Supervisor(
            RayHost(namespace(plan.name)),
            _overridden(plan),
            clock,
            publish=self._publish,
            ended=self._repair,
            unready=self._repair,
            permitted=partial(self._fence.until, Verdict.ACT) if self._fence else None,
        )
        self._task = self._tasks.run(SUPERVISOR, self._run())

    async def ready(self) -> int:
        """Wait until the supervisor is running and return its PID. Re-raises a startup error."""
        await asyncio.shield(self._task)
        return os.getpid()

    async def _run(self) -> None:
        files.share_lock(Path(self._plan.folder, control.LOCK))  # until this process exits
        self._server = await control.serve(self._plan.folder, self._answer)
        if self._fence is not None:
            self._fence.start()
            self._tasks.run("step down", self._step_down(self._fence))
        await self._supervisor.start()
        if self._plan.term is None:
            idle = partial(ray_process.when_idle, partial(time.sleep, _SUPERVISOR_DELAY_S))
            asyncio.get_running_loop().call_later(2.0, idle)  # Do not delay the call of `ready`.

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
        await self._answer({"verb": "stop"})

    def _repair(self, spec: ActorSpec, error: str) -> None:
        if self._may_act:
            self._repairs.ended(spec, error)

    def _status(self) -> dict[str, Any]:
        """Return the state of all actors, including the supervisor."""
        term = self._plan.term or Term()
        own = {
            "kind": SUPERVISOR, "pid": os.getpid(), "phase": "running", "ready": self._may_act,
            "host": term.host, "addresses": term.host.split("=")[1:],
            "detail": "" if self._may_act else "waiting for Ray's head to confirm this host",
            "facts": {"term": term.number, "disk_full": files.is_disk_full(self._plan.folder),
                      **self._usage.sample()},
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
        if request.get("verb") == "replica":
            folder, names = self._plan.folder, request["names"]
            has_changed = replica.version(folder, names) != request["known"]
            return replica.read(folder, names) if has_changed else None, self._status()
        return await self._answer(request)

    async def _check_fence(self, verb: object) -> None:
        if self._fence is not None and verb in _CHANGES:
            try:
                async with asyncio.timeout(_FENCED_S):
                    await self._fence.until(Verdict.ACT)
            except TimeoutError:
                text = "Ray's head has not confirmed the supervisor's host: nothing was changed"
                raise HostUnavailable(text) from None

    async def _answer(self, request: dict[str, Any]) -> Any:
        await self._check_fence(request.get("verb"))
        match request.get("verb"):
            case "status":
                return self._status()
            case "picture":
                return self._supervisor.picture()
            case "kill":
                hold_s = float(request.get("hold_s", 0.0))
                return await self._supervisor.kill(str(request["name"]), hold_s=hold_s)
            case "release":
                return await self._supervisor.release(str(request["name"]))
            case "restart":
                return await self._supervisor.restart(str(request["name"]))
            case "inject":
                injection = Injection(
                    str(request["fault"]), dict(request["settings"]), float(request["for_s"]),
                    str(request.get("id", "")), bool(request.get("dry_run")),
                    dict(request.get("about", {})),
                )  # fmt: skip
                return await self._supervisor.inject(str(request["name"]), injection)
            case "call":
                machine = Machine.pinned(self._supervisor.host(str(request["name"])))
                function, arguments = str(request["function"]), list(request["arguments"])
                return await asyncio.to_thread(ask, machine, function, *arguments)
            case "configure":
                name, settings = str(request["name"]), dict(request["settings"])
                overrides.add(self._plan.folder, name, settings)
                await self._supervisor.configure(name, settings)
                return None
            case "add":
                spec = added.from_dict(request["actor"])
                if spec.name not in self._supervisor.picture():
                    added.keep(self._plan.folder, spec)
                    self._supervisor.add(spec)
                return None
            case "replace":
                spec, settings = added.from_dict(request["actor"]), dict(request["settings"])
                added.keep(self._plan.folder, spec)
                overrides.add(self._plan.folder, spec.name, settings)
                return await self._supervisor.replace(with_settings(spec, settings))
            case "remove":
                await self._supervisor.remove(str(request["name"]))
                return added.drop(self._plan.folder, str(request["name"]))
            case "stop":
                await self._repairs.stop()
                await self._supervisor.stop()
                asyncio.get_running_loop().call_later(0.1, _end_this_actor)
                return None
            case verb:
                raise ActorError(f"unknown request {verb!r}")


async def ask_supervisor(cluster: str, request: dict[str, Any]) -> Any:
    """Send a control request to the supervisor from one of the cluster's actors.

    Raises ActorError.
    """
    try:
        handle = await asyncio.to_thread(ray.get_actor, SUPERVISOR, namespace(cluster))
    except ValueError as error:
        raise HostUnavailable(f"cluster {cluster} has no supervisor: {error}") from error
    return await _call(handle.ask, request)


def _overridden(plan: Plan) -> tuple[ActorSpec, ...]:
    """Return the specs of the planned actors and of those added later, with their current
    settings.
    """
    changed = overrides.read(plan.folder)
    actors = (*plan.actors, *added.read(plan.folder))
    return tuple(with_settings(spec, changed.get(spec.name, {})) for spec in actors)


def _end_this_actor() -> None:
    with contextlib.suppress(RayError, ValueError):
        ray.kill(ray.get_runtime_context().current_actor, no_restart=True)


def namespace(cluster: str) -> str:
    return f"raykube-{cluster}"


def connect(address: str, cluster: str, node_address: str | None = None) -> None:
    """Connect to the Ray cluster at `address` as a driver. `auto` selects the local Ray cluster."""
    terminated = signal.getsignal(signal.SIGTERM)
    logging.getLogger("ray._private.worker").addFilter(_is_relevant)
    try:
        ray_cluster.check(address)
        ray_cluster.mute_raylets()
        # Workers import from the driver's directory first. Ray's warnings address its own users.
        with contextlib.chdir("/"), warnings.catch_warnings(action="ignore"):
            ray.init(
                address=address,
                namespace=namespace(cluster),
                log_to_driver=False,
                configure_logging=False,
                logging_level=logging.ERROR,
                _node_ip_address=node_address,
            )
    except (ConnectionError, RuntimeError, RayError, ValueError) as error:
        if refusal := ray_cluster.refusal(address, error):
            raise JoinRefused(refusal) from error
        raise HostUnavailable(
            f"cannot join the Ray cluster at {address}: {_first_line(error)}\n"
            "  start one with `ray start --head`, or leave out --ray-address"
        ) from error
    if threading.current_thread() is threading.main_thread():
        signal.signal(signal.SIGTERM, terminated)  # Ray's handler would print a stack trace.


def _is_relevant(record: logging.LogRecord) -> bool:
    """Filter out Ray's warning that it could not install a SIGTERM handler.

    Commands connect to Ray from a thread in order to enforce a timeout, and do not need the
    handler.
    """
    return not str(record.msg).startswith("SIGTERM handler is not set")


def disconnect() -> None:
    ray.shutdown()


def machines() -> list[Machine]:
    """Return the live hosts of the connected Ray cluster."""
    return [
        Machine(
            node["NodeManagerAddress"],
            node["Labels"].get("host", ""),
            node["Labels"]["ray.io/node-id"],
            dict(node["Resources"]),
            dict(node["Labels"]),
        )
        for node in ray.nodes()
        if node["Alive"]
    ]


def own_machine(found: Sequence[Machine]) -> Machine:
    """Return the host that this process runs on."""
    node_id = ray.get_runtime_context().get_node_id()
    return next(machine for machine in found if machine.node_id == node_id)


def ask(machine: Machine, function: str, *arguments: Any) -> Any:
    """Call `module:function` in a Ray worker on a host, and return the result.

    Raises the function's exception, or HostUnavailable if the host does not respond.
    """
    return ask_each([machine], function, *arguments)[0]


def ask_each(machines: Sequence[Machine], function: str, *arguments: Any) -> list[Any]:
    """Call `module:function` on several hosts concurrently, and return the results in order."""
    return ask_apart(function, [(machine, arguments) for machine in machines])


def ask_apart(function: str, asked: Sequence[tuple[Machine, Sequence[Any]]]) -> list[Any]:
    """Call `module:function` on several hosts concurrently, with separate arguments for each
    host.
    """
    with ThreadPoolExecutor(_SHIPPED_AT_ONCE) as pool:
        places = list(pool.map(ray_cluster.on, [machine.pin for machine, _ in asked]))
    calls = [
        ray.remote(_call_by_name)
        .options(num_cpus=0, max_retries=0, **place)
        .remote(function, arguments)
        for place, (_, arguments) in zip(places, asked, strict=True)
    ]
    return [_answer(machine, call) for (machine, _), call in zip(asked, calls, strict=True)]


def follow(machine: Machine, function: str, *arguments: Any) -> Iterator[Any]:
    """Run the generator `module:function` in a Ray worker on a host, and yield its values."""
    call = ray.remote(_generate_by_name).options(
        num_cpus=0, max_retries=0, num_returns="streaming", **ray_cluster.on(machine.pin)
    )
    try:
        for each in call.remote(function, arguments):
            yield ray.get(each)
    except RayTaskError as error:
        raise error.cause from error
    except RayError as error:
        raise HostUnavailable(
            f"{machine.address} does not respond: {_first_line(error)}"
        ) from error


def _answer(machine: Machine, call: Any) -> Any:
    try:
        return ray.get(call, timeout=_ASK_TIMEOUT_S)
    except RayTaskError as error:
        raise error.cause from error
    except (RayError, TimeoutError) as error:
        text = f"{machine.address} does not respond: {_first_line(error)}"
        raise HostUnavailable(text) from error


def _call_by_name(function: str, arguments: Sequence[Any]) -> Any:
    prepare_process()
    return component.call(function, *arguments)


def _generate_by_name(function: str, arguments: Sequence[Any]) -> Iterator[Any]:
    yield from _call_by_name(function, arguments)


def supervisor_place(cluster: str, timeout_s: float) -> tuple[Machine, str] | None:
    """Return the host and directory of a cluster's supervisor, or None if Ray has no such actor.

    Raises HostUnavailable if the supervisor does not respond.
    """
    try:
        handle = ray.get_actor(SUPERVISOR, namespace=namespace(cluster))
    except ValueError:
        return None
    try:
        place, folder = ray.get(handle.place.remote(), timeout=timeout_s)
    except (RayError, TimeoutError) as error:
        text = f"the supervisor of cluster {cluster} does not respond: {_first_line(error)}"
        raise HostUnavailable(text) from error
    return next(each for each in machines() if each.node_id == place.node_id), folder


def end_namespace(cluster: str) -> None:
    """Kill all of a cluster's actors directly, for use when the supervisor cannot stop them."""
    for entry in ray.util.list_named_actors(all_namespaces=True):
        if entry["namespace"] == namespace(cluster):
            with contextlib.suppress(RayError, ValueError):  # The actor may have exited meanwhile.
                handle = ray.get_actor(entry["name"], namespace=entry["namespace"])
                ray.kill(handle, no_restart=True)


def launch(plan: Plan, host: str, timeout_s: float = 600.0) -> None:
    """Create the supervisor actor on `host`, and wait until it is running.

    The supervisor then creates the cluster's other actors.
    """
    handle = (
        ray.remote(SupervisorShell)
        .options(
            name=SUPERVISOR,
            namespace=namespace(plan.name),
            lifetime="detached",
            num_cpus=0,
            max_restarts=-1,
            max_task_retries=0,
            **ray_cluster.on(host),
        )
        .remote(plan)
    )
    try:
        ray.get(handle.ready.remote(), timeout=timeout_s)
    except (RayError, TimeoutError) as error:
        raise HostUnavailable(f"the supervisor did not start: {_first_line(error)}") from error


def relieve(plan: Plan, host: str, timeout_s: float) -> None:
    """Replace the supervisor with a new one that uses this plan and the installed code.

    The other actors keep running.
    """
    deadline_s = time.monotonic() + timeout_s
    end_supervisor(plan.name, timeout_s)
    launch(plan, host, deadline_s - time.monotonic())


def end_supervisor(cluster: str, timeout_s: float) -> None:
    """Kill the supervisor so that Ray does not restart it, and wait until its name is free."""
    with contextlib.suppress(ValueError):
        ray.kill(ray.get_actor(SUPERVISOR, namespace=namespace(cluster)), no_restart=True)
    deadline_s = time.monotonic() + timeout_s
    while is_running(cluster) and time.monotonic() < deadline_s:
        time.sleep(0.05)


def has_actors(cluster: str, prefix: str) -> bool:
    """Return whether the cluster has an actor whose name starts with `prefix`."""
    return any(
        entry["namespace"] == namespace(cluster) and entry["name"].startswith(prefix)
        for entry in ray.util.list_named_actors(all_namespaces=True)
    )


def is_running(cluster: str) -> bool:
    """Return whether a cluster of this name has a supervisor in the connected Ray cluster."""
    names: Sequence[dict[str, str]] = ray.util.list_named_actors(all_namespaces=True)
    return {"namespace": namespace(cluster), "name": SUPERVISOR} in names
