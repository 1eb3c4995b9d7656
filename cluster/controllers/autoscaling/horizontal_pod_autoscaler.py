"""The HorizontalPodAutoscaler controller. It sets replicas through the scale subresource."""

from __future__ import annotations

import copy
import logging
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from cluster.client import ClientError
from cluster.controllers.autoscaling import advice, decision
from cluster.controllers.autoscaling.advice import Advice, Target
from cluster.controllers.autoscaling.metrics import (
    Metrics,
    MetricsClient,
    MetricsError,
)
from cluster.controllers.framework import Context, Controller, Result, Watch, then_write_status
from cluster.controllers.scales import Scales
from cluster.machinery import meta, selectors
from cluster.machinery.errors import BadRequest
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

AUTOSCALERS = "horizontalpodautoscalers.autoscaling"


@dataclass
class _State:
    """What the leader remembers about one autoscaler."""

    uid: str
    spec: Object | None = None
    synced_s: float = 0.0
    memory: decision.Memory | None = None
    selector: selectors.LabelSelector = selectors.NOTHING


class _Inactive(Exception):
    """No size can be recommended. `reason` goes into the ScalingActive condition."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class HorizontalPodAutoscalerController(Controller):
    """Scales targets by their metrics. `config["metrics"]` replaces the metrics APIs in tests."""

    name = "horizontal-pod-autoscaler"
    account = "horizontal-pod-autoscaler"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._metrics: Metrics = context.config["metrics"] or MetricsClient(self.client)
        self._scales = Scales(self.client)
        self._period_s: float = context.config["autoscaling_s"]
        self._states: dict[str, _State] = {}
        self._scalers = self.informers.indexed(
            AUTOSCALERS, "namespace", lambda s: [meta.namespace(s)]
        )
        self._pods = self.informers.indexed("pods", "namespace", lambda p: [meta.namespace(p)])

    def watches(self) -> Sequence[Watch]:
        return [Watch(AUTOSCALERS), Watch("pods", lambda _: ())]

    async def reconcile(self, key: str) -> Result | None:
        cached = self._scalers.get(key)
        if cached is None:
            self._states.pop(key, None)
            return None
        state = self._states.get(key)
        if state is None or state.uid != cached["metadata"]["uid"]:
            state = self._states[key] = _State(cached["metadata"]["uid"])
        wait_s = state.synced_s + self._period_s - self.clock.now()
        if wait_s > 0 and state.spec == cached["spec"]:
            return Result(wait_s)
        state.spec, state.synced_s = cached["spec"], self.clock.now()
        scaler = copy.deepcopy(cached)
        scaler.setdefault("status", {}).update(meta.observed_generation(scaler))
        async with then_write_status(lambda _: self._write_status(cached, scaler)):
            await self._scale(scaler, state)
        return Result(self._period_s)

    async def _write_status(self, cached: Object, scaler: Object) -> None:
        if scaler["status"] != (cached.get("status") or {}):
            await self.client.update(AUTOSCALERS, scaler, subresource="status")

    async def _scale(self, scaler: Object, state: _State) -> None:
        status, spec = scaler["status"], scaler["spec"]
        scale = await self._get_scale(scaler)
        if scale is None:
            return
        current = _replicas(scale, "spec")
        now_s = self.clock.now()  # A clock step must not lengthen or skip a stabilization window.
        memory = state.memory = state.memory or decision.Memory.starting_at(current, now_s)
        low, high = int(spec.get("minReplicas", 1)), int(spec["maxReplicas"])
        status["currentReplicas"] = current
        status["currentMetrics"] = None
        if current == 0:
            message = "scaling is disabled since the replica count of the target is zero"
            self._set_condition(scaler, "ScalingActive", False, "ScalingDisabled", message)
            desired, reason = 0, ""
        elif current > high:
            desired, reason = high, "Current number of replicas above Spec.MaxReplicas"
        elif current < low:
            desired, reason = low, "Current number of replicas below Spec.MinReplicas"
        else:
            try:
                best = await self._advise(scaler, self._target(scaler, scale, state))
            except _Inactive as error:
                message = f"the HPA was unable to compute the replica count: {error}"
                self._set_condition(scaler, "ScalingActive", False, error.reason, message)
                self.events.event(scaler, "Warning", "FailedComputeMetricsReplicas", str(error))
                return
            limited = decision.limit(spec, current, best.replicas, memory, now_s)
            self._report_limits(scaler, limited, is_rising=best.replicas >= current)
            desired = limited.replicas
            reason = (
                "All metrics below target" if desired < current else f"{best.name} above target"
            )
        if desired == current:
            status["desiredReplicas"] = desired
        elif await self._rescale(scaler, desired, reason):
            memory.changes.append((self.clock.now(), desired - current))

    async def _get_scale(self, scaler: Object) -> Object | None:
        reference = scaler["spec"]["scaleTargetRef"]
        try:
            _, scale = await self._scales.get(reference, meta.namespace(scaler))
        except (ApiError, ClientError) as error:
            message = f"the HPA controller was unable to get the target's current scale: {error}"
            self._set_condition(scaler, "AbleToScale", False, "FailedGetScale", message)
            self.events.event(scaler, "Warning", "FailedGetScale", str(error))
            return None
        message = "the HPA controller was able to get the target's current scale"
        self._set_condition(scaler, "AbleToScale", True, "SucceededGetScale", message)
        return scale

    def _report_limits(
        self, scaler: Object, limited: decision.LimitedReplicas, *, is_rising: bool
    ) -> None:
        reason, message = "ReadyForNewScale", "recommended size matches current size"
        if limited.stabilized:
            is_held_down = is_rising and "behavior" in scaler["spec"]
            reason = "ScaleUpStabilized" if is_held_down else "ScaleDownStabilized"
            message = "recent recommendations were different, applying the stabilized one"
        self._set_condition(scaler, "AbleToScale", True, reason, message)
        reason, message = "DesiredWithinRange", "the desired count is within the acceptable range"
        if limited.reason:
            reason = limited.reason
            message = f"the desired replica count is limited: {reason}"
        self._set_condition(scaler, "ScalingLimited", bool(limited.reason), reason, message)

    async def _rescale(self, scaler: Object, desired: int, reason: str) -> bool:
        """Resize the target, and return whether that succeeded."""
        reference = scaler["spec"]["scaleTargetRef"]
        summary = f"New size: {desired}; reason: {reason}"
        try:
            await self._scales.resize(reference, meta.namespace(scaler), desired)
        except (ApiError, ClientError) as error:
            message = f"the HPA controller was unable to update the target scale: {error}"
            self._set_condition(scaler, "AbleToScale", False, "FailedUpdateScale", message)
            self.events.event(scaler, "Warning", "FailedRescale", f"{summary}; error: {error}")
            return False
        message = f"the HPA controller was able to update the target scale to {desired}"
        self._set_condition(scaler, "AbleToScale", True, "SucceededRescale", message)
        log.info("scaled the target of %s to %d: %s", meta.key(scaler), desired, reason)
        self.events.event(scaler, "Normal", "SuccessfulRescale", summary)
        now = meta.format_time(self.clock.wall())
        scaler["status"] |= {"desiredReplicas": desired, "lastScaleTime": now}
        return True

    def _target(self, scaler: Object, scale: Object, state: _State) -> Target:
        """Find the target's pods. Raises _Inactive if they are unknown or shared."""
        namespace, text = meta.namespace(scaler), (scale.get("status") or {}).get("selector")
        if not text:
            raise self._warn(scaler, "InvalidSelector", "the target's scale has no selector")
        try:
            state.selector = selectors.parse_labels(text)
        except BadRequest as error:
            raise self._warn(scaler, "InvalidSelector", str(error)) from error
        selected = _select(state.selector, self._pods.by_index("namespace", namespace))
        for other in self._scalers.by_index("namespace", namespace):
            rival = self._states.get(meta.key(other), state)
            if rival is not state and _select(rival.selector, selected):
                message = f"the HPA {meta.name(other)} also controls the pods {text}: delete one"
                raise self._warn(scaler, "AmbiguousSelector", message)
        desired, observed = _replicas(scale, "spec"), _replicas(scale, "status")
        tolerance = decision.tolerance_of(scaler["spec"])
        return Target(namespace, desired, observed, text, selected, tolerance, self.clock.wall())

    async def _advise(self, scaler: Object, target: Target) -> Advice:
        """Return the highest recommendation of all metrics, or raise _Inactive.

        While any metric is unavailable, the remaining metrics cannot cause a scale-down.
        """
        metrics = scaler["spec"]["metrics"]
        results: list[Advice | None] = []
        failures = []
        for metric in metrics:
            try:
                results.append(await advice.evaluate(self._metrics, metric, target))
            except (MetricsError, ApiError, ClientError, ValueError) as error:
                results.append(None)
                failures.append(self._warn(scaler, f"FailedGet{metric['type']}Metric", str(error)))
        scaler["status"]["currentMetrics"] = [*map(advice.status_entry, metrics, results)]
        best = max(filter(None, results), key=lambda each: each.replicas, default=None)
        if best is None or (failures and best.replicas < target.replicas):
            raise failures[0]
        message = f"the HPA was able to successfully calculate a replica count from {best.name}"
        self._set_condition(scaler, "ScalingActive", True, "ValidMetricFound", message)
        return best

    def _warn(self, scaler: Object, reason: str, message: str) -> _Inactive:
        self.events.event(scaler, "Warning", reason, message)
        return _Inactive(reason, message)

    def _set_condition(
        self, scaler: Object, kind: str, value: bool, reason: str, message: str
    ) -> None:
        condition = {"type": kind, "status": str(value), "reason": reason, "message": message}
        meta.set_condition(scaler, condition, self.clock.wall())


def _replicas(scale: Object, part: str) -> int:
    return int((scale.get(part) or {}).get("replicas") or 0)


def _select(selector: selectors.LabelSelector, pods: Iterable[Object]) -> list[Object]:
    return [pod for pod in pods if selector.matches(pod["metadata"].get("labels"))]
