"""Performs the steps of a test with an example, and takes a snapshot after each."""

from __future__ import annotations

from dataclasses import replace

from cluster.lab.operator_tests import operator_log, snapshots
from cluster.lab.operator_tests.definition_file import DELETE, Step
from cluster.lab.operator_tests.good_runs import Outcome
from cluster.lab.operator_tests.request import Impossible
from cluster.lab.operator_tests.running.session import Session
from cluster.lab.operator_tests.snapshots import Snapshot
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.patch import merge_patch
from cluster.machinery.status import ApiError

CLUSTER_TIMERS_S = 2.5
"""The quiet time while the scheduler's back-off or the garbage collector may still be due."""
CHURN_MIN = 5
"""An operator that is still busy at the timeout loops if it modified one object this often."""


class ExampleSteps:
    def __init__(self, session: Session) -> None:
        self._session, self._kube, self._test = session, session.kube, session.request.test
        example, self._deleted_uid = self._test.example, ""
        self._address = (
            meta.name(self._test.definition),
            meta.name(example),
            meta.namespace(example),
        )

    def play(self) -> Outcome:
        session, taken, doubt = self._session, list[Snapshot](), ""
        # What the operator did while it started does not belong to the example.
        session.record.owned.clear()
        session.operator.read_output()
        session.exits_max, session.activity.longest_pause_s = len(session.operator.ended), 0.0
        for number, step in enumerate(self._test.steps, 1):
            if number > 1 and step.verb != DELETE and self._is_terminating():
                doubt = f"step {number} was not performed, because the object is being deleted"
                break
            if step.verb != DELETE and self._deleted_uid:
                remaining = *taken[-1].objects, *taken[-1].claims
                session.record.forget_owner(self._deleted_uid, remaining)
                self._deleted_uid = ""
            taken.append(last := self._perform(number, step))
            if last.crash or last.churning or (last.rejection and number == 1):
                break
        return Outcome(
            session.record, {}, doubt=doubt or session.disturbance.doubt, snapshots=taken,
            longest_pause_s=session.activity.longest_pause_s,
        )  # fmt: skip

    def _perform(self, number: int, step: Step) -> Snapshot:
        session, request = self._session, self._session.request
        session.disturbance.before(number)
        session.record.refusals.clear()
        rejection = self._send(step)
        session.disturbance.after(number)
        session.activity.restart(session.clock.idle_s)
        is_patient = request.is_patient and number == len(self._test.steps)
        snapshot = self._settle(max(request.quiet_s, request.patience_s * is_patient))
        is_deleting = step.verb == DELETE and (snapshot.exists or snapshot.objects)
        if (snapshot.unready or is_deleting) and not snapshot.churning:
            snapshot = self._settle(CLUSTER_TIMERS_S if self._test.command else request.patience_s)
        output = session.operator.read_output()
        crash = operator_log.find_crash(output, session.operator.ended[session.exits_max :])
        return replace(
            snapshot, rejection=rejection, crash=crash, errors=operator_log.errors(output),
            log=operator_log.tail(output),
        )  # fmt: skip

    def _send(self, step: Step) -> str:
        """Send the step's request, and return why it was rejected. A webhook may be restarting."""
        rejection = ""

        def is_decided() -> bool:
            nonlocal rejection
            try:
                if step.verb != DELETE:
                    self._kube.replace(merge_patch.apply(self._test.example, step.merge))
                elif obj := self._get():
                    self._kube.delete(*self._address)
                    self._deleted_uid = obj["metadata"]["uid"]
            except ApiError as error:
                rejection = str(error)
                return error.code != 409 and "connection refused" not in rejection
            rejection = ""
            return True

        self._session.until(is_decided)
        return rejection

    def _settle(self, quiet_s: float) -> Snapshot:
        session, limit_s = self._session, 3 * self._session.request.patience_s
        if session.settle(quiet_s, limit_s) or session.has_crashed:
            return self._snapshot()
        for name, count in session.activity.writes.most_common(1):
            if count >= CHURN_MIN:
                return replace(self._snapshot(), churning=name)
        raise Impossible(
            f"the operator or the cluster was still busy {limit_s:g} s after a step: raise "
            f"--patience. The operator's output:\n{session.operator.last_output}"
        )

    def _snapshot(self) -> Snapshot:
        record, ignore = self._session.record, self._test.ignore
        objects = [
            obj
            for resource in sorted(record.owned_resources)
            for obj in self._list(resource)
            if any(
                (obj["kind"], meta.namespace(obj), obj["metadata"].get(key)) in record.owned
                for key in ("name", "generateName")
            )
        ]
        claims = [c for c in self._list("pvc") if "deletionTimestamp" not in c["metadata"]]
        return Snapshot(
            snapshots.content(objects, ignore), frozenset(snapshots.unready(objects, ignore)),
            frozenset(snapshots.content(claims, ignore)), refusals=dict(record.refusals),
            exists=self._session.has_crashed or bool(self._get()),
        )  # fmt: skip

    def _list(self, resource: str) -> list[Object]:
        try:
            return self._kube.list(resource)
        except ApiError as error:
            if error.code in (404, 405):  # The CRD was deleted, or the resource is not stored.
                return []
            raise

    def _get(self) -> Object:
        try:
            return self._kube.get(*self._address)
        except ApiError as error:
            if error.code == 404:
                return {}
            raise

    def _is_terminating(self) -> bool:
        return "deletionTimestamp" in self._get().get("metadata", ())
