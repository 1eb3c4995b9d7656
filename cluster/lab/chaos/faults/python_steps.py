"""Executes the action `Python`, whose function returns or yields its own evidence."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace

from actors.channel import Channel
from actors.errors import ActorError
from actors.tasks import Tasks
from cluster.handle.user_functions import Outcome
from cluster.lab.chaos.faults.injector import Injector
from cluster.lab.chaos.functions import callers
from cluster.lab.results.claims import Counterexample
from cluster.machinery import meta
from cluster.machinery.meta import Object


class PythonSteps:
    """`directory` has the experiment's file, and `cluster` is the cluster's directory."""

    def __init__(self, cluster: str, directory: str | None, caller: Channel | None) -> None:
        self._cluster, self._directory, self._caller = cluster, directory, caller

    async def apply(self, injector: Injector, pods: Mapping[str, Object]) -> None:
        """Call the function up to its `yield`. Raises ActorError."""
        function = callers.find(injector.fault.settings["function"], self._directory, self._caller)
        step = _Step(function, injector)
        try:
            await step.load(self._cluster)
            if not injector.dry_run:
                await step.begin(pods)
        finally:
            if injector.occurrence.remover is None:
                await function.stop()


class _Step:
    def __init__(self, function: callers.Function, injector: Injector) -> None:
        self._function, self._injector, self._occurrence = function, injector, injector.occurrence
        self._name = injector.fault.settings["function"].rpartition(":")[2]
        self._has_begun, self._must_end = asyncio.Event(), asyncio.Event()

    async def load(self, cluster: str) -> None:
        if error := (await self._request("load_step", cluster)).get("error"):
            raise ActorError(error)

    async def begin(self, pods: Mapping[str, Object]) -> None:
        occurrence = self._occurrence
        occurrence.at_s = occurrence.now()
        occurrence.pods.update(map(meta.key, pods.values()))
        self._injector.hit(*pods or [self._name])
        # A run that is stopped must not interrupt the function between a change and its cleanup.
        task = Tasks().run("python step", self._run(), self._name)

        async def remove() -> None:
            self._must_end.set()
            await asyncio.shield(task)

        occurrence.remover = remove
        await self._has_begun.wait()
        if occurrence.problem:
            raise ActorError(occurrence.problem)

    async def _run(self) -> None:
        occurrence = self._occurrence
        try:
            outcome = await self._request("begin", sorted(occurrence.pods), occurrence.fault.for_s)
            self._record(outcome)
            if occurrence.problem or not outcome.get("is_lasting"):
                occurrence.fault = replace(occurrence.fault, for_s=0.0)
            self._has_begun.set()
            if outcome.get("is_lasting"):
                await self._must_end.wait()
                outcome = await self._request("end")
                if error := outcome.pop("error", ""):
                    occurrence.incomplete.append(f"its removal, and may still be in force: {error}")
                self._record(outcome)
        finally:
            self._has_begun.set()
            await self._function.stop()

    async def _request(self, method: str, *arguments: object) -> Outcome:
        timeout_s = self._injector.fault.settings["timeout_s"]
        if method == "load_step":
            timeout_s = max(timeout_s, callers.IMPORT_S)
        try:
            async with asyncio.timeout(timeout_s):
                await self._function.start({})
                return await self._function.request(method, *arguments)
        except TimeoutError:
            return {"error": f"it did not return within {timeout_s:g} s; raise its `timeout`"}

    def _record(self, outcome: Outcome) -> None:
        occurrence = self._occurrence
        if evidence := outcome.get("evidence"):
            self._injector.observed(occurrence.targets[0], evidence)
        if failure := outcome.get("failure"):
            text = f"{occurrence.fault.place}: {self._name} failed: {failure}"
            occurrence.failures.append(Counterexample(text, occurrence.at_s, occurrence.now()))
        if error := outcome.get("error"):
            occurrence.problem = f"{self._name}: {error}"
