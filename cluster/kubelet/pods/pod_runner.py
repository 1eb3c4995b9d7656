"""Runs one pod: executes the decisions of `pod_worker` and reports the pod's status."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from actors import failures
from actors.backoff import exponential_s
from actors.seams.clock import JumpDetector, WallTimer
from actors.tasks import Tasks
from cluster.client import ClientError
from cluster.client.pods import remove_now
from cluster.engine import records
from cluster.engine.interface.containers import Container, RuntimeFailure, SandboxFailure
from cluster.kubelet.allocation import pod_reservation, resizing
from cluster.kubelet.allocation.pod_reservation import PodReservation
from cluster.kubelet.allocation.resizer import Resizer
from cluster.kubelet.allocation.resizing import AllocatedResources
from cluster.kubelet.containers import container_config, hooks, log_links
from cluster.kubelet.containers.backoff import Backoff
from cluster.kubelet.containers.container_killer import ContainerKiller
from cluster.kubelet.containers.container_starter import ContainerStarter, NotYet
from cluster.kubelet.containers.environment import ConfigError
from cluster.kubelet.containers.termination import TerminationMessages
from cluster.kubelet.devices.pod_devices import PodDevices
from cluster.kubelet.images.manager import ImageNotReady
from cluster.kubelet.node import Node
from cluster.kubelet.pods import admission, pod_status, pod_worker, recovery
from cluster.kubelet.pods.cancellation import Stopped, StopSignal
from cluster.kubelet.pods.intent import ForcedTermination, KillReason, deadline_after
from cluster.kubelet.pods.intent_file import IntentFile
from cluster.kubelet.pods.pod_inputs import PodInputs
from cluster.kubelet.pods.pod_worker import Decision, Kill, ObservedPod, Start, StartFailure
from cluster.kubelet.pods.sandbox import AddressesExhausted
from cluster.kubelet.probing.handlers import Target
from cluster.kubelet.probing.prober import ContainerProber
from cluster.kubelet.runtimes import power_loss
from cluster.kubelet.stats.probe_results import ProbeResults
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

_KEPT_ATTEMPTS = 2
_RETRY_S, _RETRY_MAX_S = 2.0, 60.0
_HELD = StartFailure("FaultInjected", "an experiment keeps the container stopped", math.inf)


class PodRunner:
    """The task that runs one pod. Call `wake` when anything about the pod may have changed."""

    def __init__(
        self,
        node: Node,
        pod: Object,
        on_released: Callable[[str], None],
        mirror: Callable[[], Object | None] | None = None,
    ) -> None:
        """Create the runner. For a static pod, `mirror` is its mirror pod in the API."""
        self.mirror = mirror
        self.pod = pod
        self.uid: str = pod["metadata"]["uid"]
        self._node = node
        self._on_released = on_released
        self._wake = asyncio.Event()
        self._status: Object = {}
        self._failures: dict[str, StartFailure] = {}
        self._holds: list[Sequence[str]] = []
        self._has_lost_power = power_loss.is_marked(node.data_dir, self.uid)
        self._is_frozen = False
        self._backoffs: dict[str, Backoff] = {}
        self._probers: dict[str, ContainerProber] = {}
        self.probe_results = ProbeResults()
        clock = node.seams.clock
        self._clock_jumps = JumpDetector(node.seams.clock)
        self._seen_s = clock.now()
        self._killer = ContainerKiller(clock, self._pre_stop, self._stop_container, self.wake)
        self._gone = False
        self._refresh = True  # An adopted pod must watch its ConfigMaps and Secrets again.
        self._reclaimed = False
        self._settled = False
        self._records = IntentFile(node.data_dir, self.uid)
        if mirror is not None:  # A static pod runs again after the node's shutdown.
            self._records.record(replace(self._records.intent, forced=None, deadline_s=None))
        self._lost: list[Container] = []
        """The attempts that only the pod's status still showed when this kubelet started."""
        self._stopping = StopSignal()
        self._messages = TerminationMessages(node.data_dir, self.uid)
        warn = partial(self._event, "Warning")
        self._inputs = PodInputs(node, lambda: self.pod, self._messages, warn, self.end)
        self._devices = PodDevices(node.devices, self.uid, warn)
        self._reservation = PodReservation(node, self.uid, warn, self.end)
        self._resizer = Resizer(
            self.uid, node.data_dir, node.runtime, node.groups, node.refusal, node.resources_of,
            self._resize_event,
        )  # fmt: skip
        self._starter = ContainerStarter(
            node, self._inputs, self._resizer, self._event, self._retry, self._stopping
        )
        self._source: tuple[Object, AllocatedResources | None] | None = None
        self._known: tuple[Object, dict[str, int]]
        self._released = False
        self._failed_syncs = 0
        self._is_broken = False
        self._tasks = Tasks(clock)
        self._tasks.keep("pod", self._run, self._full_name)
        self.wake()

    def wake(self) -> None:
        self._wake.set()

    def update(self, pod: Object) -> None:
        if pod["spec"] != self.pod["spec"]:
            self._failures.clear()  # A new image must not wait for the old image's back-off.
        self.pod = pod
        self._refresh = True
        if pod["metadata"].get("deletionTimestamp"):
            self._stopping.set()
        self.wake()

    def references_changed(self) -> None:
        """Refresh volumes and retry failed starts after a ConfigMap or Secret changed."""
        self._refresh = True
        self._failures.clear()
        self.wake()

    def volumes_changed(self) -> None:
        """Refresh the pod's volumes, because a claim may have become available or been expanded."""
        if not self._node.volumes.look_again(self.uid) and not self._inputs.volume_tries:
            return
        self._refresh = True
        if self._inputs.volume_tries:
            self._failures.clear()
        self.wake()

    @property
    def is_gone(self) -> bool:
        """Whether the pod was deleted from the API."""
        return self._gone

    @property
    def is_ending(self) -> bool:
        """Whether the node is stopping the pod, because of an eviction or a shutdown."""
        return self._records.intent.forced is not None

    @property
    def is_inherited(self) -> bool:
        return self._records.intent.is_inherited

    @property
    def is_over(self) -> bool:
        """Whether the pod is terminal and none of its containers runs."""
        running = any(each.running for each in self._node.runtime.containers(self.uid))
        return self._status.get("phase") in ("Succeeded", "Failed") and not running

    @property
    def may_need_resources(self) -> bool:
        """Whether a start or a resize is incomplete."""
        allocated = self._resizer.allocated
        if allocated is None or self._failures:
            return True
        return bool(allocated.unenforced()) or self._resizer.is_requested(self.pod)

    def end(self, reason: str, message: str, grace_s: float) -> None:
        """Stop the pod and mark it as failed, for example on eviction.

        If this is called again, the first reason is kept.
        """
        if not self.is_ending and not self._gone and not self._reclaimed:
            forced = ForcedTermination(reason, message, grace_s)
            self._records.record(replace(self._records.intent, forced=forced))
            self._stopping.set()
            self._event("Warning", reason, message)
            self.wake()

    def hold(self, names: Sequence[str]) -> Callable[[], None]:
        """Kill the named containers, and keep them stopped until the returned function is
        called.
        """

        def release() -> None:
            self._holds.remove(names)
            for name in names:
                self._backoffs.pop(name, None)
            self.wake()

        self._holds.append(names)
        self.wake()
        return release

    def suspend_probes(self) -> Callable[[], None]:
        """Ignore the running containers' probes until the returned function is called."""
        probers = [*self._probers.values()]

        def resume() -> None:
            for prober in probers:
                prober.resume()

        for prober in probers:
            prober.suspend()
        return resume

    def freeze(self) -> None:
        """Postpone new starts and kills until `cut_power` is called, unless the pod terminates."""
        self._is_frozen = True

    def cut_power(self) -> Callable[[], None]:
        """Like `hold`, for all containers of a pod that `power_loss` has marked."""
        self._is_frozen = False
        self._has_lost_power = power_loss.is_marked(self._node.data_dir, self.uid)
        return self.hold([each["name"] for each in pod_worker.all_containers(self.pod)])

    def warn(self, reason: str, message: str, container: str) -> None:
        self._event("Warning", reason, message, container)

    def gone(self) -> None:
        """Stop a force-deleted pod without reporting its status."""
        self._gone = True
        self._stopping.set()
        self.wake()

    async def stop(self) -> None:
        """Stop the runner when the kubelet stops. The containers keep running."""
        await self._tasks.stop()
        await self._killer.stop()
        await asyncio.gather(*(prober.stop() for prober in self._probers.values()))

    def containers(self, name: str) -> list[Container]:
        return [c for c in self._node.runtime.containers(self.uid) if c.name == name]

    def termination(self, container: Container | None) -> str:
        """Return why the kubelet stops or has stopped a container, or "" if it does not."""
        intent = self._records.intent
        if intent.forced is not None:
            return f"{intent.forced.reason}: {intent.forced.message}"
        if self._is_going:
            return "the pod was deleted"
        attempt = intent.attempts.get((container.name, container.attempt)) if container else None
        if attempt is not None and attempt.kill_reason is not None:
            return f"the kubelet has stopped the container ({attempt.kill_reason})"
        return ""

    async def _run(self) -> None:
        delay_s: float | None = None
        while not self._released:
            await self._wait(delay_s)
            try:
                delay_s = await (self._end_anyway() if self._is_broken else self._timed_sync())
                self._failed_syncs = 0
            except (ClientError, ApiError) as error:
                log.warning("failed to sync pod %s, will retry: %s", self._full_name, error)
                if isinstance(error, ApiError) and error.code < 500:
                    self._event("Warning", "FailedSync", f"error syncing pod: {error}")
                delay_s = _RETRY_S
            except Exception as error:
                delay_s = self._sync_failed(error)

    @property
    def _full_name(self) -> str:
        metadata = self.pod["metadata"]
        return f"{metadata.get('namespace', 'default')}/{metadata['name']}"

    @property
    def _is_going(self) -> bool:
        return self._gone or self.pod["metadata"].get("deletionTimestamp") is not None

    def _sync_failed(self, error: Exception) -> float:
        """Report a sync failure and return the delay before the next attempt."""
        self._event("Warning", "FailedSync", f"error syncing pod: {failures.said(error)}")
        self._tasks.failed("pod", error, self._full_name)
        self._failed_syncs += 1
        if self._is_going and not self._is_broken and not isinstance(error, OSError):
            self._is_broken = True
            return 0.0
        return exponential_s(self._failed_syncs, _RETRY_S, _RETRY_MAX_S)

    async def _end_anyway(self) -> None:
        """Force the pod's containers to stop when a bug prevents normal termination."""
        grace_s = 0.0 if self._gone else pod_worker.grace_period_s(self.pod)
        running = [c for c in self._node.runtime.containers(self.uid) if c.running]
        await asyncio.gather(*(self._node.runtime.end(c.container_id, grace_s) for c in running))
        await self._devices.release()
        self._reservation.release()
        metadata = {"deletionTimestamp": "gone"} | self.pod["metadata"]
        await self._finish(self.pod | {"metadata": metadata})

    async def _wait(self, delay_s: float | None) -> None:
        if not self._wake.is_set():
            timer = None
            if delay_s is not None:
                clock = self._node.seams.clock
                timer = WallTimer(clock, clock.wall() + delay_s, self.wake)
            try:
                await self._wake.wait()
            finally:
                if timer is not None:
                    timer.cancel()
        self._wake.clear()

    async def _timed_sync(self) -> float | None:
        with self._node.operations.pod_workers.timed("sync" if self._status else "create"):
            return await self._sync()

    async def _sync(self) -> float | None:
        """Sync the pod once, and return the maximum delay before the next sync."""
        if self._clock_jumps.has_jumped():
            self._reset_deadlines()
        if not self._status:
            known = self._node.runtime.containers(self.uid)
            self._lost = recovery.lost_containers(self.pod, known, self._node.seams.clock.wall())
        await self._adopt_running()
        await self._resize()
        self._kill_held()
        pod, decision = self._decide()
        is_terminating = self.is_ending or self._is_going
        if self._is_frozen and decision.actions and not is_terminating:
            return None  # A start or a kill would stop containers that may still be connected.
        if decision.starts_containers and power_loss.is_marked(self._node.data_dir, self.uid):
            return await self._restore_power(pod)
        if await self._must_initialize_again(pod, decision):
            self._records.record(self._records.intent.with_next_generation())
            return 0.0
        if decision.is_finished:
            if wait_s := await self._devices.release():
                return wait_s  # Do not report the pod as finished while it holds devices.
            self._reservation.release()
            if self._node.cpus is not None:
                self._node.cpus.take_back(self.uid)
        now_s = self._node.seams.clock.wall()
        self._report(pod, decision)
        stops = self.is_ending or pod_worker.must_stop(pod, now_s)
        runs_on = not stops and not pod_worker.is_terminal(pod)
        if runs_on and (self._refresh or self._token_due_s() <= now_s):
            self._refresh = False
            with contextlib.suppress(Stopped):
                async with self._stopping.interrupts():
                    await self._inputs.refresh_volumes(pod)
        for action in decision.actions:
            if isinstance(action, Start):
                await self._start(pod, action)
            elif isinstance(action, Kill):
                self._kill(action)
            else:
                await self._finish(pod)
        wake_s = math.inf if decision.wake_at_s is None else decision.wake_at_s
        if runs_on:
            # A token stays overdue if the pod's volumes could not be refreshed.
            token_s = self._token_due_s()
            wake_s = min(wake_s, token_s if token_s > now_s else now_s + _RETRY_S)
        if runs_on and self._reservation.defers_resize:
            wake_s = min(wake_s, now_s + pod_reservation.RETRY_S)
        return None if wake_s == math.inf else wake_s - self._node.seams.clock.wall()

    def _reset_deadlines(self) -> None:
        """Make the tokens and failed starts due, because a clock jump has voided their dates."""
        self._node.tokens.expire(self.uid)
        now_s = self._node.seams.clock.wall()
        for name, failure in self._failures.items():
            self._failures[name] = replace(failure, retry_at_s=now_s)

    def _decide(self) -> tuple[Object, Decision]:
        """Return the current pod and its next step, whose intent is recorded first."""
        pod, now_s = self._current(), self._node.seams.clock.wall()
        decision = pod_worker.decide(pod, self._observed(), now_s, self._node.limits)
        if not self._reclaimed:
            self._records.record(decision.intent)
        return pod, decision

    async def _restore_power(self, pod: Object) -> float:
        """Remove what a simulated power cut destroys, and return the delay of the next sync."""
        node = self._node
        running = [each for each in node.runtime.containers(self.uid) if each.running]
        await asyncio.gather(*(node.runtime.end(each.container_id, 0) for each in running))
        await asyncio.to_thread(power_loss.remove_remains, node.data_dir, self.uid)
        await node.runtime.stop_pod(self.uid)
        await node.volumes.restore_power(pod)
        if pod_worker.init_containers(pod):
            self._records.record(self._records.intent.with_next_generation())
        power_loss.unmark(node.data_dir, self.uid)
        self._has_lost_power = False
        return 0.0

    async def _must_initialize_again(self, pod: Object, decision: Decision) -> bool:
        """Whether a container is about to start without the sandbox that was prepared for it."""
        if not pod_worker.init_containers(pod) or not decision.starts_containers:
            return False
        observed = self._observed()
        if not pod_worker.has_begun(pod, observed):
            return False
        if not self._status and recovery.shows_power_cut(observed, self._lost):
            return True
        host_network = bool(pod["spec"].get("hostNetwork"))
        return await self._node.runtime.has_lost_sandbox(self.uid, host_network=host_network)

    def _age_s(self) -> float:
        """Return the time since this kubelet first saw the pod."""
        return self._node.seams.clock.now() - self._seen_s

    def _record_kill(self, container: Container, reason: KillReason, grace_s: float) -> None:
        """Record a kill, which the next decision executes."""
        deadline_s = deadline_after(grace_s, self._node.seams.clock.wall())
        self._records.record(self._observed().intent.with_kill(container, reason, deadline_s))

    def _kill_held(self) -> None:
        held = {name for names in self._holds for name in names}
        if self._has_lost_power:  # A frozen container must die even if its hold is over.
            held.update(each["name"] for each in pod_worker.all_containers(self.pod))
        for name in held:
            for each in self.containers(name):
                if each.running:
                    self._record_kill(each, KillReason.FAULT, 0.0)

    @property
    def allocated_pod(self) -> Object:
        """The pod with its allocated resources."""
        return self._given()[0]

    @property
    def requests(self) -> dict[str, int]:
        """The pod's allocated requests. See `admission.node_requests`."""
        return self._given()[1]

    def _given(self) -> tuple[Object, dict[str, int]]:
        """Return the pod with its allocated resources, and its total requests.

        The result is cached because every pod admission reads it.
        """
        pod, allocated = source = self.pod, self._resizer.allocated
        old = self._source
        if old is None or old[0] is not pod or old[1] is not allocated:
            given = resizing.as_given(pod, allocated)
            self._source, self._known = source, (given, admission.node_requests(given))
        return self._known

    async def _resize(self) -> None:
        if self._gone or self.is_ending or self.is_over:
            return
        pod, refusal = self.pod, None
        self._reservation.defers_resize = False
        if self._resizer.is_requested(pod):
            refusal = await self._reservation.resize_refusal(pod)
        if self._resizer.allot(pod, refusal) and not self._resizer.is_requested(pod):
            self._node.on_resized()
        for each in await self._resizer.enforce(self.allocated_pod):
            self._record_kill(each, KillReason.RESIZE, pod_worker.grace_period_s(self.pod))
        if self._resizer.allocated is not None and not self._resizer.allocated.unenforced():
            self._reservation.shrink(self.requests)

    def _resize_event(self, reason: str, error: str) -> None:
        pod = self.pod if resizing.is_refusal(reason) else self.allocated_pod
        type_ = "Warning" if error else "Normal"
        self._event(type_, reason, resizing.message(pod, reason, error))

    def _token_due_s(self) -> float:
        due_s = self._node.tokens.due_s(self.uid)
        return math.inf if due_s is None else due_s

    def _current(self) -> Object:
        """Return the pod with the kubelet's latest status, which the API server may not have
        yet.
        """
        status = dict(self.pod.get("status") or {})
        if self._status:
            own = {entry["type"]: entry for entry in self._status["conditions"]}
            ours = {*own, *resizing.CONDITIONS}
            others = [c for c in status.get("conditions") or () if c.get("type") not in ours]
            status |= self._status | {"conditions": [*own.values(), *others]}
        metadata = self.pod["metadata"]
        if self._gone:
            metadata = metadata | {"deletionTimestamp": "gone", "deletionGracePeriodSeconds": 0}
        return self.allocated_pod | {"status": status, "metadata": metadata}

    def _observed(self) -> ObservedPod:
        runtime = self._node.runtime
        containers = [*self._lost, *runtime.containers(self.uid)]
        observed = ObservedPod(
            containers=sorted(containers, key=lambda container: container.attempt),
            health={container_id: p.health for container_id, p in self._probers.items()},
            failures=self._failures | {name: _HELD for names in self._holds for name in names},
            backoffs=self._backoffs,
            pod_ips=self._node.sandboxes.addresses(self.uid),
            runtime=runtime.name,
            intent=self._records.intent,
            allocated=self._resizer.allocated,
            devices=self._devices.statuses(self.pod),
        )
        return observed.with_intent(recovery.recover_intent(self.pod, observed))

    def _report(self, pod: Object, decision: Decision, starting_id: str = "") -> None:
        now_s = self._node.seams.clock.wall()
        observed = self._observed()
        if starting_id:
            started = [each for each in observed.containers if each.container_id != starting_id]
            observed = replace(observed, containers=started)
        for name in decision.waiting:
            if name not in observed.failures and observed.latest(name) is not None:
                self._event_once_back_off(pod, observed, name)
        old = self._status or pod.get("status") or {}
        self._status = pod_status.build(pod, observed, decision, now_s, self._node.ips)
        self._node.terminations.note(old, self._status)
        if self._status["phase"] == "Running" != old.get("phase"):
            self._node.operations.pod_starts.observe(self._age_s())
        shown = self.mirror() if self.mirror is not None else self.pod
        # Nothing more is reported once cleaned up.
        if shown and not self._gone and not self._reclaimed:
            delay_s = pod_status.report_delay_s(observed, decision, now_s)
            self._node.statuses.set(shown, self._status, delay_s)

    def _event_once_back_off(self, pod: Object, observed: ObservedPod, name: str) -> None:
        old = pod_status.container_statuses(self._status)
        state = (old.get(name) or {}).get("state") or {}
        if (state.get("waiting") or {}).get("reason") != "CrashLoopBackOff":
            metadata = pod["metadata"]
            who = f"{metadata['name']}_{metadata['namespace']}({self.uid})"
            text = f"Back-off restarting failed container {name} in pod {who}"
            self._event("Warning", "BackOff", text, name)

    def _event(self, type_: str, reason: str, message: str, container: str = "") -> None:
        path = pod_worker.field_path(self.pod, container) if container else ""
        subject = {"kind": "Pod", "apiVersion": "v1"} | self.pod
        self._node.events.event(subject, type_, reason, message, field_path=path)

    async def _start(self, pod: Object, action: Start) -> None:
        container = pod_worker.container_spec(pod, action.name)
        if problem := await self._reservation.before_start(pod):
            self._fail(action.name, "ContainerCreating", problem, pod_reservation.RETRY_S)
            self.wake()
            return
        try:
            started = await self._starter.start(pod, container, action)
        except Stopped:
            return
        except NotYet:
            self._fail(action.name, "ContainerCreating", "", self._inputs.waited_in_vain())
        except ConfigError as error:
            self._failed(action, "CreateContainerConfigError", str(error))
        except ImageNotReady as error:
            self._fail(action.name, error.reason, error.message, error.retry_s)
            self.wake()
            return
        except (AddressesExhausted, SandboxFailure) as error:
            self._event("Warning", "FailedCreatePodSandBox", str(error))
            self._fail(action.name, "ContainerCreating", "")
        except RuntimeFailure as error:
            self._failed(action, error.reason, error.message)
        else:
            self._failures.pop(action.name, None)
            await self._after_start(started)
        if action.backoff is not None and self.containers(action.name):
            self._backoffs[action.name] = action.backoff
        await self._drop_old_attempts(action.name)
        self.wake()

    def _container(self, name: str) -> Object:
        return pod_worker.container_spec(self.allocated_pod, name)

    def _target(self, name: str, container_id: str) -> Target:
        return Target(self._container(name), container_id, self._node.sandboxes.address(self.uid))

    def _retry(self, name: str) -> None:
        self._failures.pop(name, None)
        self.wake()

    def _failed(self, action: Start, reason: str, message: str) -> None:
        """Report a failed start. If it left an exited container, the restart back-off applies."""
        self._event("Warning", "Failed", f"Error: {message}", action.name)
        has_exited = any(each.attempt == action.attempt for each in self.containers(action.name))
        if not has_exited or reason.startswith("Create"):
            self._fail(action.name, reason, message)

    def _fail(self, name: str, reason: str, message: str, delay_s: float | None = None) -> None:
        delay_s = self._node.limits.initial_s if delay_s is None else delay_s
        at_s = self._node.seams.clock.wall() + delay_s
        self._failures[name] = StartFailure(reason, message, at_s)

    async def _after_start(self, started: Container) -> None:
        target = self._target(started.name, started.container_id)
        if not hooks.of(target.container, hooks.POST_START) or await self._post_start(target):
            self._probe(started)
        else:
            grace_s = pod_worker.grace_period_s(self.pod)
            self._record_kill(started, KillReason.POST_START_HOOK, grace_s)

    async def _post_start(self, target: Target) -> bool:
        """Run a postStart hook until the pod is stopping, and return False if the hook failed."""
        # The hook may need the pod's IP to be published, but the container is not Running yet.
        self._report(self._current(), Decision(self._observed().intent), target.container_id)
        try:
            async with self._stopping.interrupts():
                return await hooks.run(hooks.POST_START, target, self._node.handlers, self.warn)
        except Stopped:
            return True

    async def _pre_stop(self, action: Kill) -> None:
        target = self._target(action.name, action.container_id)
        await hooks.run(hooks.PRE_STOP, target, self._node.handlers, self.warn)

    def _probe(self, container: Container) -> None:
        name, clock = container.name, self._node.seams.clock
        reported = (self.mirror() if self.mirror is not None else None) or self.pod
        prober = ContainerProber(
            self._target(name, container.container_id),
            self._node.handlers,
            self._node.seams,
            self.wake,
            lambda reason, text: self._event("Warning", reason, text, name),
            self.probe_results,
            initial=recovery.reported_health(reported, container, self._node.runtime.name),
            started_s=container.started_at_s,
            phase_s=clock.wall() - self._age_s(),
        )
        self._probers[container.container_id] = prober
        prober.start()

    async def _adopt_running(self) -> None:
        """Start probing containers that predate this kubelet, and handle those that have exited."""
        running = {c.container_id: c for c in self._node.runtime.containers(self.uid) if c.running}
        for container_id in [i for i in self._probers if i not in running]:
            await self._probers.pop(container_id).stop()
        for container_id, container in running.items():
            if container_id in self._probers:
                continue
            if self._observed().intent.attempt(container).kill_reason != KillReason.POST_START_HOOK:
                self._probe(container)
        self._read_messages()

    def _read_messages(self) -> None:
        for ended in self._node.runtime.containers(self.uid):
            if ended.running or ended.message:
                continue
            message = self._messages.read(self._container(ended.name), ended)
            if message:
                self._node.runtime.annotate(ended.container_id, message)

    def _kill(self, action: Kill) -> None:
        if (prober := self._probers.get(action.container_id)) is not None:
            prober.keep_only_readiness()
        if self._killer.kill(action):
            self._event("Normal", "Killing", action.message, action.name)

    async def _stop_container(self, container_id: str, grace_s: float) -> None:
        with self._node.operations.runtime.timed("stop_container"):
            await self._node.runtime.end(container_id, grace_s)

    async def drop_old_attempts(self, keep: int) -> None:
        """Remove old, exited instances of the pod's containers to free disk space."""
        for container in pod_worker.all_containers(self.pod):
            await self._drop_old_attempts(container["name"], keep)

    async def _drop_old_attempts(self, name: str, keep: int = _KEPT_ATTEMPTS) -> None:
        if len(self.containers(name)) > _KEPT_ATTEMPTS:
            self._lost = [lost for lost in self._lost if lost.name != name]
        for old in self.containers(name)[:-keep]:
            if old.running:
                continue
            with self._node.operations.runtime.timed("remove_container"):
                await self._node.runtime.remove(old.container_id)
            for path in (old.log_path, self._messages.file(name, old.attempt)):
                if os.path.exists(path):
                    os.unlink(path)

    async def _finish(self, pod: Object) -> None:
        """Clean up a stopped pod, and then remove it from the API if it is being deleted.

        As in the upstream kubelet, this order guarantees that nothing is left on the node once the
        Pod object is gone.
        """
        metadata = pod["metadata"]
        if metadata.get("deletionTimestamp") is None:
            await self._settle()
            return
        if not self._gone:
            await self._node.statuses.flush(self.uid)
        await self._reclaim()
        if not self._gone:
            await remove_now(self._node.client, pod)
        self._node.statuses.forget(self.uid)
        self._node.tokens.forget(self.uid)
        self._node.sandboxes.release(self.uid)  # Reuse its address only after the pod is gone.
        self._released = True
        self._on_released(self.uid)

    async def _settle(self) -> None:
        """Clean up a finished pod that has not been deleted, keeping only its logs and records."""
        if not self._settled:
            with self._node.operations.runtime.timed("stop_podsandbox"):
                await self._node.runtime.stop_pod(self.uid)
            await self._node.volumes.tear_down(self.uid)
            self._node.sandboxes.retire(self.uid)
            self._settled = True

    async def _reclaim(self) -> None:
        self._reclaimed = True
        await self._killer.stop()  # A hook can outlast its container.
        if self._node.images is not None:
            await self._node.images.forget(self.uid)
        with self._node.operations.runtime.timed("remove_podsandbox"):
            await self._node.runtime.remove_pod(self.uid)
        if self._node.groups is not None:
            with self._node.operations.cgroups.timed("destroy"):
                await asyncio.to_thread(self._node.groups.remove, self.uid)
        with self._node.operations.volumes.timed("volume_unmount"):
            await self._node.volumes.tear_down(self.uid)
        data_dir = self._node.data_dir
        logs_of_pod = container_config.log_folder(data_dir, self.pod)
        for path in (os.path.join(data_dir, "pods", self.uid), logs_of_pod):
            await asyncio.to_thread(records.remove_tree, path)
        log_links.tidy(data_dir, self.pod)
