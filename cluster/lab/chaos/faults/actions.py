"""Chooses the targets of a fault, injects it, and sets up the observation of its effects."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping
from typing import TypedDict, TypeVar

from actors.channel import Channel
from actors.errors import ActorError
from actors.seams import Randomness
from actors.seams.randomness import seeded_randomness
from cluster.client import Client, ClientError
from cluster.client.errors import Unreachable
from cluster.lab.chaos.faults import targets
from cluster.lab.chaos.faults.actor_actions import ActorActions
from cluster.lab.chaos.faults.component_actions import RAY_HEAD, ComponentActions, kill_ray_head
from cluster.lab.chaos.faults.components import Components
from cluster.lab.chaos.faults.evidence import Occurrence
from cluster.lab.chaos.faults.injector import Injector, NoTarget
from cluster.lab.chaos.faults.pod_actions import PodActions
from cluster.lab.chaos.faults.python_steps import PythonSteps
from cluster.lab.chaos.faults.selection import Selection
from cluster.lab.chaos.spec.action_types import OnActors, OnComponents, OnPods, Untargeted
from cluster.lab.chaos.spec.experiment import SEEDS, Fault
from cluster.lab.results.effects import listed
from cluster.machinery.status import ApiError

TARGET_TRIES, TARGET_RETRY_S = 20, 0.5
"""A target is awaited: a leader may be elected, or a pod started, in a moment."""
CHECKED_MAX = 20
"""The number of a fault's possible targets that a dry run checks."""
ERRORS = (ActorError, ApiError, ClientError, OSError)
TEMPORARY = (NoTarget, Unreachable)
T = TypeVar("T")
Journal = Callable[[str, str], None]
"""Records an action and a component's name before the action is taken: see `cleanup`."""


class Preview(TypedDict):
    place: str
    action: str
    settings: str
    candidates: list[str]
    chosen: int
    problem: str
    unmatched: bool
    """Whether the problem is only that the target matches nothing now."""


class Actions:
    """Injects the faults of one experiment run.

    `end_file` is the path of a marker file. If the run creates this file, its faults end early.
    `cluster` is the cluster's directory, and `directory` has the experiment's file.
    """

    def __init__(
        self, components: Components, client: Client, randomness: Randomness,
        journal: Journal = lambda _action, _name: None, end_file: str = "",
        *, cluster: str = "", directory: str | None = None, caller: Channel | None = None,
    ) -> None:  # fmt: skip
        self._components, self._client, self._randomness = components, client, randomness
        self._journal, self._end_file = journal, end_file
        self._cluster, self._steps = cluster, PythonSteps(cluster, directory, caller)
        self.selection = Selection(components, client)
        self._starts = Counter[str]()
        self._group_seed: int | None = None

    async def do(self, occurrence: Occurrence) -> None:
        """Inject a fault, and record its targets and any problem in `occurrence`."""
        self._starts[occurrence.fault.place] += 1
        for _ in range(TARGET_TRIES):
            occurrence.problem = ""
            try:
                await self._inject(occurrence, dry_run=False)
            except ERRORS as error:
                occurrence.problem = str(error) or type(error).__name__
                # The API server may be down because of another fault.
                if occurrence.targets or not isinstance(error, TEMPORARY):
                    return
                await asyncio.sleep(TARGET_RETRY_S)
            else:
                return

    async def preview(self, fault: Fault) -> Preview:
        """Report a fault's current targets and whether it can be injected, without changing
        anything.
        """
        candidates: list[str] = []
        problem, unmatched = "", False
        try:
            candidates = await self._inject(Occurrence(fault), dry_run=True)
        except ERRORS as error:
            problem, unmatched = str(error) or type(error).__name__, isinstance(error, NoTarget)
        return {
            "place": fault.place, "action": fault.action, "candidates": candidates,
            "settings": fault.description,
            "chosen": targets.how_many(len(candidates), fault.target),
            "problem": problem, "unmatched": unmatched,
        }  # fmt: skip

    async def _inject(self, occurrence: Occurrence, *, dry_run: bool) -> list[str]:
        """Choose a fault's targets and inject the fault. Return all candidate targets."""
        fault = occurrence.fault
        injector = Injector(self._components, occurrence, dry_run)
        randomness = self._randomness_for(fault)

        def choose(candidates: Mapping[str, T]) -> dict[str, T]:
            return {n: candidates[n] for n in self._choose([*candidates], injector, randomness)}

        match variant := fault.variant:
            case Untargeted(injector="python"):
                await self._steps.apply(injector, {})
                return [fault.settings["function"]]
            case Untargeted():
                await kill_ray_head(injector, self._end_file)
                return [RAY_HEAD]
            case OnPods():
                on_pods = PodActions(injector, self._client, self.selection, randomness)
                pods = await on_pods.candidates()
                chosen = choose(pods)
                occurrence.pod_uids = [pod["metadata"]["uid"] for pod in chosen.values()]
                if variant.injector == "python":
                    await self._steps.apply(injector, chosen)
                else:
                    await on_pods.apply(chosen)
                return [*pods]
            case OnActors():
                on_actors = ActorActions(injector, self._cluster, self._journal)
                actors = await on_actors.candidates()
                await on_actors.apply(choose(actors), variant)
                return [*actors]
            case OnComponents():
                on_components = ComponentActions(
                    injector,
                    self._client,
                    self.selection,
                    randomness,
                    self._journal,
                    self._end_file,
                )
                names = await on_components.candidates()
                await on_components.apply(self._choose(names, injector, randomness))
                return names

    def _randomness_for(self, fault: Fault) -> Randomness:
        """Return the random number generator to use for choosing a fault's targets.

        Faults that have the same `group` and start at the same time get identically seeded
        generators, so that they make the same choices.
        """
        if not fault.group:
            return self._randomness
        if self._group_seed is None:
            self._group_seed = self._randomness.randrange(SEEDS)
        moment_s = fault.after_s + (self._starts[fault.place] - 1) * fault.every_s
        return seeded_randomness(f"{self._group_seed}/{fault.group}/{moment_s:.3f}")

    def _choose(self, found: list[str], injector: Injector, randomness: Randomness) -> list[str]:
        target = injector.fault.target
        if not found:
            pods, where = target.pods, ""
            if pods and pods.namespaces and not pods.of_load:
                where = f" in the namespace {listed(pods.namespaces)}"
            if pods and pods.labels:
                where += f" (label selector: {pods.labels})"
            raise NoTarget(f"its target matches nothing{where}")
        if not targets.how_many(len(found), target):
            raise NoTarget(f"{target.percent}% of {len(found)} matches rounds down to no target")
        if injector.dry_run:
            return found[:CHECKED_MAX]
        injector.occurrence.at_s = injector.occurrence.now()  # The target may have been awaited.
        return targets.choose(found, target, randomness)
