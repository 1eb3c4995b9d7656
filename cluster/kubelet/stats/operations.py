"""Times the kubelet's operations, under upstream's metric names."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol, runtime_checkable

from actors import prometheus
from actors.prometheus import Histogram
from actors.seams import Clock

_POD_START_BOUNDS_S = (0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 180, 240, 300, 360, 480,
                       600, 900, 1200, 1800, 2700, 3600)  # fmt: skip
_RUNTIME_BOUNDS_S = tuple(0.005 * 2.5**step for step in range(14))


class OperationTimer:
    """The durations and errors of one group of operations, by name."""

    def __init__(
        self, clock: Clock, bounds_s: tuple[float, ...] = prometheus.DEFAULT_BOUNDS_S
    ) -> None:
        self._clock = clock
        self._durations: dict[str, Histogram] = defaultdict(lambda: Histogram(bounds_s))
        self.calls: Counter[str] = Counter()
        self.errors: Counter[str] = Counter()

    @contextmanager
    def timed(self, operation: str) -> Iterator[None]:
        began_s = self._clock.now()
        try:
            yield
        except Exception:
            self.errors[operation] += 1
            raise
        finally:
            self.calls[operation] += 1
            self._durations[operation].observe(self._clock.now() - began_s)

    def lines(self, name: str, label: str = "operation_type") -> list[str]:
        series = (({label: operation}, each) for operation, each in self._durations.items())
        return prometheus.histograms(f"{name}_duration_seconds", series)


class Operations:
    def __init__(self, clock: Clock) -> None:
        self.pod_starts = Histogram(_POD_START_BOUNDS_S)
        """The time from when the kubelet first sees a pod until it runs."""
        self.pod_workers, self.cgroups = OperationTimer(clock), OperationTimer(clock)
        self.volumes = OperationTimer(clock)
        """One operation covers all volumes of a pod."""
        self.runtime = OperationTimer(clock, _RUNTIME_BOUNDS_S)

    def lines(self) -> Iterator[str]:
        yield from prometheus.histograms(
            "kubelet_pod_start_duration_seconds", [({}, self.pod_starts)]
        )
        yield from self.pod_workers.lines("kubelet_pod_worker")
        yield from self.cgroups.lines("kubelet_cgroup_manager")
        yield from self.volumes.lines("storage_operation", "operation_name")
        runtime, name = self.runtime, "kubelet_runtime_operations"
        yield from runtime.lines(name)
        for suffix, counts in (("total", runtime.calls), ("errors_total", runtime.errors)):
            samples = (({"operation_type": each}, counts[each]) for each in runtime.calls)
            yield from prometheus.family(f"{name}_{suffix}", "counter", samples)


@runtime_checkable
class Relisting(Protocol):
    """A runtime that polls its containers. The others are notified of every exit."""

    relists: Relists


class Relists:
    """Times a runtime's periodic listing of its containers, which upstream calls the PLEG."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._durations, self._intervals = Histogram(), Histogram()
        self._last_s: float | None = None

    @contextmanager
    def timed(self) -> Iterator[None]:
        began_s = self._clock.now()
        if self._last_s is not None:
            self._intervals.observe(began_s - self._last_s)
        self._last_s = began_s
        try:
            yield
        finally:
            self._durations.observe(self._clock.now() - began_s)

    def lines(self) -> Iterator[str]:
        for name, histogram in (("duration", self._durations), ("interval", self._intervals)):
            yield from prometheus.histograms(
                f"kubelet_pleg_relist_{name}_seconds", [({}, histogram)]
            )
