"""Seeded scenarios for Jobs and CronJobs."""

from __future__ import annotations

import itertools

from fuzz.controllers.scenarios.steps import (
    change,
    disturb,
    improvise,
    template,
)
from fuzz.controllers.stage import Stage

from cluster.machinery.meta import Object

IGNORE_DISRUPTIONS = {
    "action": "Ignore",
    "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}],
}


def _on_exit(code: int, action: str) -> Object:
    return {"action": action, "onExitCodes": {"operator": "In", "values": [code]}}


async def _run_job(stage: Stage, spec: Object, *rules: Object) -> None:
    spec |= {"parallelism": stage.pick(2, 3), "template": template(restartPolicy="Never")}
    failure_policy = {"rules": [IGNORE_DISRUPTIONS, _on_exit(2, "Ignore"), *rules]}
    spec |= stage.pick({}, {"podReplacementPolicy": "Failed"}, {"podFailurePolicy": failure_policy})
    spec |= stage.pick({}, {}, {"ttlSecondsAfterFinished": 0})
    await stage.create("jobs", "app", spec)

    async def suspend_and_resume() -> None:
        for is_suspended in (True, False):
            await stage.patch("jobs", "app", spec={"suspend": is_suspended})
            await stage.settle()

    async def change_parallelism() -> None:
        await stage.nodes.tick()  # The choice among pending pods is random.
        await change(stage, "jobs", "parallelism", 1, 2, 4)()

    finish = disturb(stage, 0, 0, 0, 1, 2, 3, "delete")
    await improvise(stage, [*[finish] * 8, change_parallelism, suspend_and_resume])


async def job(stage: Stage) -> None:
    spec = {"completions": stage.pick(None, 3, 5), "backoffLimit": stage.pick(1, 3, 6)}
    await _run_job(stage, spec, _on_exit(3, "FailJob"))


async def indexed(stage: Stage) -> None:
    spec = {"completionMode": "Indexed", "completions": stage.pick(3, 5)}
    if rule := stage.pick(None, None, {"succeededCount": 2}, {"succeededIndexes": "0,2"}):
        spec["successPolicy"] = {"rules": [rule]}
    if stage.pick(True, False):
        await _run_job(stage, spec | {"backoffLimit": 3})
    else:
        spec |= {"backoffLimitPerIndex": stage.pick(0, 1), "maxFailedIndexes": stage.pick(None, 1)}
        await _run_job(stage, spec, _on_exit(3, "FailIndex"))


async def cronjob(stage: Stage) -> None:
    """Make runs due by moving a yearly schedule, so that the current date does not matter."""
    policies, minutes = ("Allow", "Forbid", "Replace"), itertools.count(1)
    spec = {
        "schedule": "0 0 1 7 *",
        "timeZone": "UTC",
        "concurrencyPolicy": stage.pick(*policies),
        "successfulJobsHistoryLimit": stage.pick(0, 1, 3),
        "failedJobsHistoryLimit": stage.pick(0, 1),
        "jobTemplate": {"spec": {"backoffLimit": 0, "template": template(restartPolicy="Never")}},
    }
    await stage.create("cronjobs", "app", spec)
    await stage.patch("cronjobs", "app", status={"lastScheduleTime": "2020-01-01T00:00:00Z"})

    async def make_due() -> None:
        minute = str(next(minutes))
        await stage.patch("cronjobs", "app", spec={"schedule": f"{minute} 0 1 7 *"})
        # Upstream may wait for the next run after a change of only the schedule.
        await stage.patch("cronjobs", "app", metadata={"labels": {"run": minute}})

    actions = [
        *[make_due, disturb(stage, 0, 0, 1)] * 4,
        change(stage, "cronjobs", "concurrencyPolicy", *policies),
        change(stage, "cronjobs", "suspend", True, False),
    ]
    await improvise(stage, actions, refused="jobs.batch")


FAMILIES = (job, indexed, cronjob)
