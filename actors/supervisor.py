"""The supervisor keeps every actor of a cluster running.

It starts all actors concurrently, because each component waits for its own dependencies. It then
probes each actor's health, restarts actors with back-off, and publishes their states and addresses.
The decision logic is in `actors.supervision`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from typing import Any, Protocol

from actors import certificates
from actors.component import ActorSpec, Health
from actors.errors import ActorError, MachineAway, NotFound
from actors.injection import Evidence, Injection
from actors.publishing import Publisher
from actors.seams import Clock
from actors.seams.clock import next_tick
from actors.supervision import Phase, Policy, SupervisionState
from actors.tasks import Tasks, end

log = logging.getLogger(__name__)


class ActorHandle(Protocol):
    """A real or simulated process that runs one actor's components."""

    @property
    def pid(self) -> int: ...

    async def start(self) -> Mapping[str, Any]:
        """Start the components, and return facts such as `addresses`. Raises ComponentFailed."""
        ...

    async def ended(self) -> str:
        """Wait until the process has exited, and return the cause."""
        ...

    async def health(self) -> Health: ...

    def starved_s(self) -> float:
        """Return how long the process has waited for a CPU since the last call."""
        ...

    async def stop(self) -> None:
        """Stop the components gracefully, and then make sure that the process has exited."""
        ...

    async def kill(self) -> None:
        """Kill the process immediately, as SIGKILL does."""
        ...

    async def inject(self, injection: Injection) -> dict[str, Evidence]:
        """Inject a fault: see `actors.injection.inject`."""
        ...


class Host(Protocol):
    async def spawn(self, spec: ActorSpec) -> ActorHandle:
        """Create the process without starting its components. Raises MachineAway."""
        ...


@dataclass
class _Charge:
    """The supervisor's record of one actor."""

    spec: ActorSpec
    state: SupervisionState
    handle: ActorHandle | None = None
    health: Health = field(default_factory=lambda: Health(False, "not started"))
    facts: Mapping[str, Any] = field(default_factory=dict)
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    """Setting this event cuts the delay before the next start short."""
    care: asyncio.Task[None] | None = None
    """The task that starts and restarts the actor."""
    certificates_expire_s: float | None = None
    certificates_valid_from_s: float = 0.0
    is_restarting: bool = False


NO_RESPONSE = "does not answer"
"""The published detail of an actor whose health probe has timed out."""
HELD_DOWN, UNRESPONSIVE = "HeldDown", "Unresponsive"
"""Published reasons: see `Health.reason`."""
_LATE_S = 0.5
"""After a probe has taken this long, the actor's wait for a CPU is measured."""
_UNREADY_PERIOD_S = 0.05
_LOOK_S = 5.0
"""How often to check whether a starting actor waits for a CPU."""
Publish = Callable[[dict[str, Any]], None]
Report = Callable[[ActorSpec, str], None]


class Supervisor:
    """Keeps the actors in `specs` running on `host`, and calls `publish` when their state
    changes.
    """

    def __init__(
        self,
        host: Host,
        specs: tuple[ActorSpec, ...],
        clock: Clock,
        *,
        publish: Publish | None = None,
        report: Report | None = None,
        policy: Policy | None = None,
        permitted: Callable[[], Awaitable[object]] | None = None,
    ) -> None:
        """Create a supervisor.

        `report` is called with an actor and the reason of its problem, before each restart and
        after each probe that finds a problem (see `actors.repairs`). `permitted` is awaited
        before an actor is started, or is killed for failing its probes (see `actors.fencing`).
        """
        self._permitted = permitted
        self._host = host
        self._clock = clock
        self._policy = policy or Policy()
        self._publisher = Publisher(clock, self.picture, publish or (lambda _picture: None))
        self._report = report or (lambda _spec, _reason: None)
        self._stopping = False
        self._tasks = Tasks(clock)
        self._charges = {spec.name: _Charge(spec, SupervisionState(self._policy)) for spec in specs}

    async def start(self) -> None:
        for charge in self._charges.values():
            self._look_after(charge)

    async def stop(self) -> None:
        """Stop all actors in reverse dependency order."""
        self._stopping = True
        await self._tasks.stop()
        for wave in stop_waves([charge.spec for charge in self._charges.values()]):
            await asyncio.gather(*(self._stop_one(self._charges[name]) for name in wave))
        self._publisher.stop()

    def picture(self) -> dict[str, Any]:
        """Return every actor's kind, host, pid, addresses, phase, readiness and restart count."""
        return {name: _describe(charge) for name, charge in self._charges.items()}

    async def kill(self, name: str, *, hold_s: float = 0.0) -> int:
        """Kill an actor and return its pid. It restarts with back-off, but not before `hold_s`."""
        charge = self._charge(name)
        if charge.handle is None:
            raise NotFound(f"{name} is not running ({charge.state.phase})")
        charge.state.hold(self._clock.now() + hold_s)
        pid = charge.handle.pid
        await charge.handle.kill()
        return pid

    async def release(self, name: str) -> None:
        """Restart a stopped actor immediately, without waiting for its hold time or back-off to
        expire.
        """
        charge = self._charge(name)
        if charge.state.phase is not Phase.WAITING:
            raise NotFound(f"{name} is not held down ({charge.state.phase})")
        charge.state.hold(self._clock.now())
        charge.wake.set()

    async def restart(self, name: str, *, hold_s: float = 0.0) -> None:
        """Stop an actor gracefully, so that the supervisor starts it again after `hold_s`."""
        charge = self._charge(name)
        if charge.handle is None:
            raise NotFound(f"{name} is not running ({charge.state.phase})")
        charge.is_restarting = True
        charge.state.hold(self._clock.now() + hold_s)
        await charge.handle.stop()

    def record_earlier_exit(self, name: str, cause: str) -> None:
        """Publish the cause of an exit that happened while no supervisor was running."""
        if (charge := self._charges.get(name)) and not charge.state.last_error:
            charge.state.last_error = cause
            self._publisher.changed()

    def spec(self, name: str) -> ActorSpec:
        return self._charge(name).spec

    def update(self, spec: ActorSpec) -> None:
        """Set the spec with which an actor starts next time."""
        self._charge(spec.name).spec = spec

    async def inject(self, name: str, injection: Injection) -> dict[str, Evidence]:
        """Inject a fault into one actor: see `actors.injection.inject`."""
        charge = self._charge(name)
        if charge.handle is None:
            raise NotFound(f"{name} is not running ({charge.state.phase})")
        handle = charge.handle
        evidence = await handle.inject(injection)
        if injection.for_s and not injection.dry_run:
            self._tasks.run("probe", self._publish_faults(charge, handle), name)
        return evidence

    async def _publish_faults(self, charge: _Charge, handle: ActorHandle) -> None:
        """Probe an actor and publish its status, so that a newly injected fault is visible
        immediately.

        The fault might otherwise delay the next regular probe.
        """
        with contextlib.suppress(ActorError, TimeoutError):
            async with asyncio.timeout(self._policy.probe_timeout_s):
                facts = (await handle.health()).facts
            if charge.handle is handle:
                charge.health = replace(charge.health, facts=facts)
                self._publisher.changed()

    async def configure(self, name: str, settings: Mapping[str, Any]) -> None:
        """Restart an actor with changed settings for its first component.

        An actor that already has these settings keeps running.
        """
        charge = self._charge(name)
        changed = with_settings(charge.spec, settings)
        charge.wake.set()
        if changed != charge.spec:
            charge.spec = changed
            if charge.handle is not None:
                await charge.handle.kill()

    def add(self, spec: ActorSpec) -> None:
        """Start an additional actor, unless an actor with the same name exists."""
        if spec.name not in self._charges:
            charge = self._charges[spec.name] = _Charge(spec, SupervisionState(self._policy))
            self._look_after(charge)

    async def replace(self, spec: ActorSpec) -> None:
        """Replace the actor that has the same name as `spec`, possibly moving it to another
        host.
        """
        await self.remove(spec.name)
        self.add(spec)

    async def remove(self, name: str) -> None:
        """Stop an actor permanently."""
        charge = self._charge(name)
        if charge.care is not None:
            await end(charge.care)
        await self._stop_one(charge)
        self._charges.pop(name, None)
        self._publisher.changed()

    def _charge(self, name: str) -> _Charge:
        try:
            return self._charges[name]
        except KeyError:
            known = ", ".join(sorted(self._charges))
            raise NotFound(f"no component named {name!r}; there are: {known}") from None

    def _look_after(self, charge: _Charge) -> None:
        charge.care = self._tasks.keep("actor", partial(self._keep, charge), charge.spec.name)

    async def _keep(self, charge: _Charge) -> None:
        while not self._stopping:
            was_away = charge.state.phase is Phase.AWAY
            try:
                error = await self._run_once(charge)
                if charge.health.failed:
                    error = charge.health.detail
                delay_s = charge.state.exited(
                    self._clock.now(), error, requested=charge.is_restarting
                )
                reason = charge.health.reason if charge.health.failed else ""
            except MachineAway as away:
                error, delay_s = str(away), charge.state.missed(str(away))
                reason = away.failure_reason
            self._report(charge.spec, reason)
            charge.is_restarting = False
            charge.handle, charge.health = None, self._health_while_down(charge, error, reason)
            if not was_away or charge.state.phase is not Phase.AWAY:
                text = "%s exited (%s); restarting it in %.1f s"
                log.warning(text, charge.spec.name, error, delay_s)
            self._publisher.changed()
            timer = self._clock.call_later(delay_s, charge.wake.set)
            await charge.wake.wait()
            timer.cancel()

    def _health_while_down(self, charge: _Charge, error: str, reason: str) -> Health:
        held_s = charge.state.held_until - self._clock.now()
        if held_s <= 0:
            return Health(False, error, {"reason": reason} if reason else {})
        until = datetime.fromtimestamp(self._clock.wall() + held_s)
        return Health(False, f"held down until {until:%Y-%m-%d %H:%M:%S}", {"reason": HELD_DOWN})

    async def _run_once(self, charge: _Charge) -> str:
        """Spawn and start an actor, wait for its exit, and return the cause."""
        charge.wake.clear()
        charge.state.starting()
        self._publisher.changed()
        if self._permitted is not None:
            await self._permitted()
        spec = charge.spec
        try:
            charge.handle = await self._host.spawn(spec)
            if spec is not charge.spec:
                raise ActorError("its settings changed during the start")
            charge.facts = await self._started(charge.handle, spec.name)
        except MachineAway:
            raise
        except ActorError as error:
            await self._discard(charge)
            charge.health = Health(False, str(error), {"reason": error.failure_reason}, failed=True)
            return str(error)
        if in_use := charge.facts.get("certificates"):
            charge.certificates_expire_s = certificates.first_expiry_s(in_use)
            charge.certificates_valid_from_s = certificates.valid_from_s(in_use)
        charge.state.started(self._clock.now())
        self._publisher.changed()
        probe = partial(self._probe, charge, charge.handle)
        probing = self._tasks.keep("probe", probe, spec.name)
        try:
            return await charge.handle.ended()
        finally:
            probing.cancel()

    async def _started(self, handle: ActorHandle, name: str) -> Mapping[str, Any]:
        """Start the actor's components. Raises ActorError if the start fails or times out."""
        starting = self._tasks.run("start", handle.start(), name, expected=ActorError)
        left_s = self._policy.start_timeout_s
        try:
            while left_s > 0:
                begun_s = self._clock.now()
                done, _ = await asyncio.wait({starting}, timeout=min(left_s, _LOOK_S))
                if done:
                    return await starting
                left_s -= max(0.0, self._clock.now() - begun_s - handle.starved_s())
            raise ActorError(f"did not start within {self._policy.start_timeout_s:.0f} s")
        finally:
            starting.cancel()

    async def _probe(self, charge: _Charge, handle: ActorHandle) -> None:
        while True:
            begun_s = self._clock.now()
            # This call resets the CPU wait counter.
            late = self._clock.call_later(_LATE_S, handle.starved_s)
            before = charge.health
            try:
                async with asyncio.timeout(self._policy.probe_timeout_s):
                    sent_s = self._clock.wall()
                    health = await handle.health()
                charge.health = with_clock_offset(health, sent_s, self._clock.wall())
                answered = True
            except (ActorError, TimeoutError) as error:
                facts = (
                    _unresponsive_facts(charge.health) if isinstance(error, TimeoutError) else {}
                )
                charge.health = Health(False, str(error) or NO_RESPONSE, facts)
                answered = False
            late.cancel()
            self._publisher.probed(vars(before), vars(charge.health))
            took_s = self._clock.now() - begun_s
            starved_s = handle.starved_s() if took_s > _LATE_S and not answered else 0.0
            if charge.health.failed or charge.state.probed(answered, took_s, starved_s):
                if self._permitted is not None:
                    await self._permitted()
                log.warning("killing %s: %s", charge.spec.name, charge.health.detail)
                await handle.kill()
                return
            if not (ready := charge.health.ready):
                self._report(charge.spec, charge.health.reason)
            if _needs_certificates(charge, self._clock.wall()):
                self._report(charge.spec, certificates.EXPIRING)
            period_s = self._policy.probe_period_s if ready else _UNREADY_PERIOD_S
            await next_tick(self._clock, period_s)

    async def _discard(self, charge: _Charge) -> None:
        if charge.handle is not None:
            with contextlib.suppress(ActorError):
                await charge.handle.kill()

    async def _stop_one(self, charge: _Charge) -> None:
        if charge.handle is not None:
            with contextlib.suppress(ActorError):
                await charge.handle.stop()
        charge.handle, charge.health = None, Health(False, "stopped")
        charge.state.stopped()
        self._publisher.changed()


STOP_ORDER = (
    "fleet", "node", "scheduler", "controller-manager", "api-server", "aux-store", "store",
)  # fmt: skip
"""Kinds stop in this order, so that a component stops before those that it writes to."""


def stop_waves(specs: list[ActorSpec]) -> list[list[str]]:
    """Group actors into batches that stop together. Kinds not in `STOP_ORDER` stop first."""
    rank = {kind: position for position, kind in enumerate(STOP_ORDER)}
    waves: dict[int, list[str]] = {}
    for spec in specs:
        waves.setdefault(rank.get(spec.kind, -1), []).append(spec.name)
    return [waves[key] for key in sorted(waves)]


def with_settings(spec: ActorSpec, settings: Mapping[str, Any]) -> ActorSpec:
    """Return the spec with these values added to the config of its first component."""
    first, *others = spec.components
    changed = replace(first, config={**first.config, **settings})
    return replace(spec, components=(changed, *others))


def _needs_certificates(charge: _Charge, now_s: float) -> bool:
    if not charge.certificates_expire_s:
        return False
    renewal_s = charge.certificates_expire_s - certificates.RENEWAL_S
    return not charge.certificates_valid_from_s <= now_s <= renewal_s


def with_clock_offset(health: Health, sent_s: float, received_s: float) -> Health:
    """Replace the fact `wall_s` with `clock_offset_s`: how far the actor's clock is ahead.

    A time between the probe and its response is no offset, however slow the probe was.
    """
    facts = dict(health.facts)
    wall_s = facts.pop("wall_s", None)
    if wall_s is None:
        return health
    nearest_s = sorted((sent_s, wall_s, received_s))[1]
    return replace(health, facts=facts | {"clock_offset_s": round(wall_s - nearest_s)})


def _unresponsive_facts(last: Health) -> dict[str, Any]:
    """Keep the faults of a paused process, which can neither report nor undo them."""
    faults = last.facts.get("faults", ())
    if any(each["fault"] == "pause" for each in faults):
        return {"reason": UNRESPONSIVE, "faults": faults}
    return {"reason": UNRESPONSIVE}


def _describe(charge: _Charge) -> dict[str, Any]:
    state, handle = charge.state, charge.handle
    return {
        "kind": charge.spec.kind,
        "host": charge.spec.host,
        "pid": handle.pid if handle and state.phase is Phase.RUNNING else None,
        "addresses": list(charge.facts.get("addresses", ())),
        "phase": str(state.phase),
        "ready": charge.health.ready and not charge.is_restarting,
        "reason": charge.health.reason,
        "certificates_expire_s": charge.certificates_expire_s,
        "certificates_valid_from_s": charge.certificates_valid_from_s,
        "detail": charge.health.detail,
        "facts": dict(charge.health.facts),
        "restarts": state.restarts,
        "last_error": state.last_error,
    }
