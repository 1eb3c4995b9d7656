"""Runs an operator test's scenario once on a dedicated cluster, optionally with a fault."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from actors.injection import Evidence
from cluster.machinery.cel import CelError
from cluster.machinery.codec import json_codec
from cluster.machinery.status import ApiError
from cluster.operator_tests import comparison, disturbances
from cluster.operator_tests.comparison import State
from cluster.operator_tests.definition_file import WAIT, OperatorTest, Step
from cluster.operator_tests.environments import RunEnvironment, ground
from cluster.operator_tests.good_runs import Outcome
from cluster.operator_tests.plans import Plan
from cluster.operator_tests.record import Record

LOOK_S = 0.05
START_S = 60.0
ENDS = 5
"""How often an operator may exit by itself before the run stops waiting for it."""
OTHERS = frozenset({
    "events", "leases", "nodes", "componentstatuses", "endpoints", "endpointslices", "apiservices",
    "ipaddresses", "flowschemas", "prioritylevelconfigurations",
})  # fmt: skip
"""Resources that are not compared, because they change constantly or belong to the cluster."""
AsExpected = Callable[[State], bool]


class AuditLog:
    def __init__(self, path: Path) -> None:
        self._path, self._position, self._begun = path, 0, b""

    def read(self) -> Sequence[dict[str, Any]]:
        """Return the events that were appended since the last call."""
        if not self._path.exists():
            return ()
        with self._path.open("rb") as file:
            file.seek(self._position)
            data = file.read()
        self._position += len(data)
        *lines, self._begun = (self._begun + data).split(b"\n")
        return [json_codec.decode(line) for line in lines]


class Impossible(Exception):
    """The run could not be performed. The message gives the cause and the next step."""


class Trial:
    """Performs single runs of a test.

    The operator counts as finished after `quiet_s` without changes, and may take `patience_s` to
    reach the expected state.
    """

    def __init__(self, test: OperatorTest, folder: str, quiet_s: float, patience_s: float) -> None:
        self._test, self._folder = test, folder
        self._quiet_s, self._patience_s = quiet_s, patience_s

    def run(self, plan: Plan | None = None, is_as_expected: AsExpected = lambda _: True) -> Outcome:
        """Run the scenario once, injecting the fault that `plan` describes, if one is given.

        Raises Impossible if the run cannot be performed.
        """
        with ground(self._test, self._folder) as found:
            run = _Run(self._test, self._folder, found, self._quiet_s, self._patience_s)
            return run.play(plan, is_as_expected)


class _Run:
    """The state of one execution of the test scenario. Implements `disturbances.Run`."""

    def __init__(
        self, test: OperatorTest, folder: str, on: RunEnvironment, quiet_s: float, patience_s: float
    ) -> None:
        self._test, self._folder, self._kube, self._operator = test, folder, on.kube, on.operator
        self._quiet_s, self._patience_s = quiet_s, patience_s
        self._log = AuditLog(on.audit_log)
        self._asked_before, self._started_s = 0, 0.0
        self._disturbance = disturbances.Disturbance(self)
        self._problems: list[str] = []

    def play(self, plan: Plan | None, is_as_expected: AsExpected) -> Outcome:
        self._install()
        self._disturbance = disturbance = disturbances.of(plan, self)
        disturbance.before_start()
        self._begin()
        for number, step in enumerate(self._test.steps, 1):
            if not self._do(number, step):
                break
        state = self._end(is_as_expected)
        self._check()
        said = self._operator.last_output if self._problems else ""
        return Outcome(self.record, state, self._problems, disturbance.doubt, said)

    def _install(self) -> None:
        """Apply the test's manifests.

        Requests that a deployed operator has made so far are not counted.
        """
        for file in self._test.install:
            try:
                self._apply(file)
            except (ApiError, LookupError, OSError, ValueError) as error:
                raise Impossible(f"{file} cannot be installed: {error}") from None
        self._operator.kill()
        self._log.read()
        self._user = self._operator.user
        self.record = Record(self._user)

    def _begin(self) -> None:
        try:
            self.start()
        except OSError as error:
            raise Impossible(f"the operator cannot be started: {error}") from None
        if not self.until(lambda: self.record.requests > 0, START_S):
            said = self._operator.last_output
            raise Impossible(f"the operator sent no request to the API server. Its output:\n{said}")
        self.rest()

    # ---- steps

    def _do(self, number: int, step: Step) -> bool:
        """Perform a step and return whether the scenario can continue."""
        if step.verb == WAIT:
            if self._disturbance.leaves_out(number):
                return True
            if self.until(lambda: self._holds(step)):
                return True
            self._problems.append(f"step {number} did not come true: {step.told}")
            return False
        self._disturbance.before(number)
        try:
            self._change(step)
        except (ApiError, LookupError, OSError, ValueError) as error:
            self._problems.append(f"step {number} failed: {step.told}: {error}")
            return False
        self._disturbance.after(number)
        return True

    def _change(self, step: Step) -> None:
        match step.verb:
            case "apply":
                self._apply(step.source) if not step.inline else self._kube.apply(step.source)
            case "delete":
                self._kube.delete(step.kind, step.name, step.namespace)
            case _:
                self._kube.patch(step.kind, step.name, dict(step.merge), step.namespace)

    def _apply(self, file: str) -> None:
        self._kube.apply(Path(self._folder, file))

    def _holds(self, step: Step) -> bool:
        try:
            found = self._kube.get(step.kind, step.name, step.namespace)
        except ApiError as error:
            return step.gone and error.code == 404
        except LookupError:  # The kind is not served yet.
            return False
        assert step.until is not None
        try:
            return not step.gone and step.until.evaluate({"object": found}) is True
        except CelError:  # A field does not exist yet.
            return False

    # ---- waiting

    def until(self, holds: Callable[[], bool], limit_s: float = 0.0) -> bool:
        """Wait for a condition, and return whether it became true before the timeout.

        While waiting, read the audit log and restart the operator if it exits. The operator's
        startup time does not count towards the timeout.
        """
        end_s = time.monotonic() + (limit_s or self._patience_s)
        while True:
            self._look()
            if self._is_starting():
                end_s = max(end_s, time.monotonic() + self._patience_s)
            if holds():
                return True
            if time.monotonic() > end_s or len(self._operator.ended) > ENDS:
                return False
            time.sleep(LOOK_S)

    def _is_starting(self) -> bool:
        silent = self.record.requests <= self._asked_before
        return silent and time.monotonic() < self._started_s + START_S

    def _look(self) -> None:
        self._follow()
        self._operator.tend()
        self._disturbance.tick()

    def _follow(self) -> None:
        for event in self._log.read():
            self.record.add(event)

    def rest(self) -> None:
        """Wait until the operator has made a request since it started, and is idle again."""
        seen, since_s = (-1, -1), time.monotonic()

        def is_quiet() -> bool:
            nonlocal seen, since_s
            now = self.record.requests, self.record.changes
            if now != seen:
                seen, since_s = now, time.monotonic()
            awake = self.record.requests > self._asked_before
            return awake and time.monotonic() - since_s >= self._quiet_s

        self.until(is_quiet)

    # ---- what disturbances do

    def begin_fault(self, settings: Mapping[str, Any]) -> None:
        requests = {**settings.get("requests", {}), "user": self._user}
        self._kube.begin_api_fault({**settings, "requests": requests})

    def end_fault(self) -> Evidence:
        self._follow()
        return self._kube.end_faults()

    def kill(self) -> None:
        self._operator.kill()

    def start(self) -> None:
        self._follow()
        self._asked_before, self._started_s = self.record.requests, time.monotonic()
        self._operator.start()

    def revision(self) -> int:
        return self._kube.revision()

    # ---- the end

    def _end(self, is_as_expected: AsExpected) -> State:
        end_s = time.monotonic() + self._patience_s
        while True:
            self.rest()
            found = comparison.state(self._kube.everything(OTHERS))
            if self._problems or is_as_expected(found) or time.monotonic() > end_s:
                return found

    def _check(self) -> None:
        environment = {**os.environ, "KUBECONFIG": self._kube.kubeconfig}
        for check in self._test.checks:
            done = subprocess.run(
                check.command, cwd=self._folder, env=environment, capture_output=True, text=True,
                check=False, timeout=START_S,
            )  # fmt: skip
            if done.returncode:
                said = (done.stderr or done.stdout).strip()[-500:]
                self._problems.append(f"check {check.name} failed: {said}")
        if len(self._operator.ended) > ENDS:
            self._problems.append(f"the operator exited repeatedly: {self._operator.ended}")
