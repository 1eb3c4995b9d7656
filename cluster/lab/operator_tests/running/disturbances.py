"""Injects the faults of an operator test, such as a crash or missed events, during a run."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from actors.injection import Evidence
from cluster.apiserver.injection.faults import HELD_BACK
from cluster.lab.operator_tests.plans import Fail, Miss, Old, Plan, Stop
from cluster.lab.operator_tests.record import Record


class Run(Protocol):
    """The interface through which a fault controls the operator and the API server in a test
    run.
    """

    record: Record

    def begin_fault(self, settings: Mapping[str, Any]) -> None:
        """Start an API fault that affects only the operator."""
        ...

    def end_fault(self) -> Evidence:
        """End the API fault, and return the effects that the API server observed."""
        ...

    def kill(self) -> None:
        """Kill the operator without giving it time to clean up."""
        ...

    def start(self) -> None: ...

    def rest(self) -> None:
        """Wait until the operator is idle."""
        ...

    def until(self, holds: Callable[[], bool]) -> bool:
        """Wait for a condition and return whether it held before the timeout."""
        ...

    def revision(self) -> int: ...

    def touch(self, resource: str, name: str, namespace: str) -> None:
        """Give an object a new resourceVersion, as another client's write would."""
        ...


class Disturbance:
    """The base class of the faults in an operator test. On its own, it injects nothing.

    The steps of the test scenario are numbered from 1.
    """

    doubt = ""
    """Why the disturbance is not known to have taken effect. Only an observation clears it."""

    def __init__(self, run: Run) -> None:
        self._run = run

    def before_start(self) -> None: ...

    def before(self, step: int) -> None: ...

    def after(self, step: int) -> None: ...

    def tick(self) -> None:
        """Perform any fault action that is due. The test run calls this repeatedly while it
        waits.
        """

    def leaves_out(self, step: int) -> bool:
        """Return whether the scenario's `wait` step with this number must be skipped for this
        fault.
        """
        return False


class CrashDisturbance(Disturbance):
    def __init__(self, run: Run, plan: Stop) -> None:
        super().__init__(run)
        self._plan, self._has_killed = plan, False
        self.doubt = f"the operator never sent {plan.verb} of {plan.resource} number {plan.number}"

    def before_start(self) -> None:
        requests = {"verbs": [self._plan.verb], "resources": [self._plan.resource]}
        self._run.begin_fault({
            "effect": "Stop", "number": self._plan.number, "requests": requests,
        })  # fmt: skip

    def tick(self) -> None:
        done = self._run.record.count(self._plan.verb, self._plan.resource)
        if not self._has_killed and done >= self._plan.number:
            self._has_killed = True
            self._run.kill()
            is_stopped = self._run.end_fault().get("requests hit", 0) >= self._plan.number
            self.doubt = "" if is_stopped else "the API server did not stop the operator's requests"
            self._run.start()


class FailedRequest(Disturbance):
    def __init__(self, run: Run, plan: Fail) -> None:
        super().__init__(run)
        self._plan = plan
        self.doubt = f"the operator never sent {plan.verb} of {plan.resource} number {plan.number}"

    def before_start(self) -> None:
        plan = self._plan
        requests = {"verbs": [plan.verb], "resources": [plan.resource]}
        error = {"effect": "Error", "code": plan.code, "number": plan.number, "once": True}
        self._run.begin_fault(error | {"requests": requests})

    def tick(self) -> None:
        if self.doubt and (about := self._run.record.failed_object):
            self.doubt = ""
            if self._plan.code == 409:  # An operator may rely on the event that a conflict implies.
                resource = self._plan.resource.partition("/")[0]
                self._run.touch(resource, about["name"], about.get("namespace", ""))


class LookingBack(Disturbance):
    def __init__(self, run: Run, plan: Old) -> None:
        super().__init__(run)
        self._plan, self.doubt = plan, "the operator was served no list from an old state"
        self._revision = 0

    def before(self, step: int) -> None:
        if (self._plan.moment, self._plan.view) == ("before", step):
            self._revision = self._run.revision()

    def after(self, step: int) -> None:
        if (self._plan.moment, self._plan.view) == ("after", step):
            self._revision = self._run.revision()
        if step == self._plan.after:
            self._run.rest()
            self._run.kill()
            self._run.begin_fault({"effect": "OldState", "revision": self._revision})
            lists = self._run.record.old_lists
            self._run.start()
            self._run.until(lambda: self._run.record.old_lists > lists)
            self._run.rest()
            if self._run.end_fault().get("lists served from an old state"):
                self.doubt = ""


class MissedEventsDisturbance(Disturbance):
    def __init__(self, run: Run, plan: Miss) -> None:
        super().__init__(run)
        self._plan, self.doubt = plan, "no watch of the operator missed an event"
        self._watches: int | None = None

    def before(self, step: int) -> None:
        if step == self._plan.first:
            self._run.rest()
            self._run.begin_fault({"effect": "SkipEvents"})

    def after(self, step: int) -> None:
        if step == self._plan.last and self._run.end_fault().get(HELD_BACK):
            self._watches = self._run.record.watches

    def tick(self) -> None:
        # The API server closes the watches that missed an event, and the audit log shows that.
        if self._watches is not None and self._run.record.watches > self._watches:
            self.doubt = ""

    def leaves_out(self, step: int) -> bool:
        return self._plan.first < step < self._plan.last


def of(plan: Plan | None, run: Run) -> Disturbance:
    match plan:
        case Stop():
            return CrashDisturbance(run, plan)
        case Fail():
            return FailedRequest(run, plan)
        case Old():
            return LookingBack(run, plan)
        case Miss():
            return MissedEventsDisturbance(run, plan)
    return Disturbance(run)
