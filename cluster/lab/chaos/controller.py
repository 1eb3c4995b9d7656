"""The experiment controller, which runs as a cluster component or as `raykube chaos serve`."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Any

from actors import added, control
from actors.component import Config, Health
from actors.control import messages
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import Client, ClientError
from cluster.compose import ClusterSpec
from cluster.compose.adding import EXPERIMENT_CONTROLLER as NAME
from cluster.compose.adding import experiment_controller
from cluster.lab.chaos import execution, experiment_objects
from cluster.lab.chaos.execution import Request
from cluster.lab.chaos.mesh.controller import MeshController
from cluster.lab.chaos.runner import Tell, admin_client
from cluster.lab.chaos.spec import schema
from cluster.lab.results import runs
from cluster.lab.results.records import Result
from cluster.machinery.status import ApiError

__all__ = ["NAME", "SERVING", "ExperimentController", "serve", "start", "state"]

log = logging.getLogger(__name__)

POLL_S = 1.0
SERVING = "serving"
"""The file that `raykube chaos serve` locks. The component then leaves new experiments to it."""


class Controller:
    """Runs applied Experiments one at a time, oldest first. It also runs Chaos Mesh objects."""

    def __init__(
        self, folder: str, say: Tell, *, allow_commands: bool, is_my_turn: Callable[[], bool]
    ) -> None:
        self._folder, self._say = folder, say
        self._allow_commands, self._is_my_turn = allow_commands, is_my_turn
        self._problem = "starting"
        self._mesh = MeshController(folder, say)

    @property
    def problem(self) -> str:
        """The error that prevents listing objects, or an empty string."""
        return self._problem or self._mesh.problem

    async def run(self) -> None:
        """Run applied Experiments and Chaos Mesh objects until cancelled."""
        tasks = Tasks()
        tasks.keep("chaos mesh", self._mesh.run)
        try:
            await self._run_experiments()
        finally:
            await tasks.stop()

    async def _run_experiments(self) -> None:
        while True:
            # After an error, the servers or certificates may have changed.
            client = admin_client(self._folder)
            try:
                await experiment_objects.define(client, schema.definition())
                while True:
                    await self._step(client)
                    await asyncio.sleep(POLL_S)
            except (ApiError, ClientError) as error:
                self._problem = f"failed to list Experiments: {error}"
            finally:
                await client.close()
            await asyncio.sleep(POLL_S)

    async def _step(self, client: Client) -> None:
        waiting = await experiment_objects.next_waiting(client)
        self._problem = ""
        if not self._is_my_turn():
            return
        await execution.recover(self._folder)
        if waiting is not None:
            with contextlib.suppress(runs.Busy), runs.turn(self._folder):
                # Another controller may have finished it before the turn was free.
                if obj := await experiment_objects.next_waiting(client):
                    allowed = self._allow_commands
                    await experiment_objects.run(client, obj, self._perform, allow_commands=allowed)

    async def _perform(self, request: Request, record_event: Tell) -> Result:
        def tell(line: str) -> None:
            self._say(line)
            record_event(line)

        self._say(f"running {request.experiment.name} with seed {request.seed}")
        result = await execution.perform(self._folder, request, tell)
        report = runs.directory(self._folder) / result["run"] / runs.REPORT
        self._say(f"{request.experiment.name}: {result['verdict'].lower()}, {report}")
        return result


async def serve(folder: str, say: Tell) -> None:
    """Run the controller in this process until cancelled. Checks may run commands."""
    with runs.locked(runs.directory(folder) / SERVING):
        await Controller(folder, say, allow_commands=True, is_my_turn=lambda: True).run()


class ExperimentController:
    """Runs the experiment controller as a component.

    Its config has `folder` and `allow_commands`.
    """

    address = None

    def __init__(self) -> None:
        self._tasks: Tasks | None = None
        self._controller: Controller | None = None

    async def start(self, seams: Seams, config: Config) -> None:
        serving = runs.directory(config["folder"]) / SERVING
        self._controller = Controller(
            config["folder"], log.info, allow_commands=config["allow_commands"],
            is_my_turn=lambda: not runs.is_locked(serving),
        )  # fmt: skip
        self._tasks = Tasks(seams.clock)
        self._tasks.keep("experiments", self._controller.run)

    async def stop(self) -> None:
        if self._tasks is not None:
            await self._tasks.stop()

    async def health(self) -> Health:
        problem = self._controller.problem if self._controller else "starting"
        return Health(not problem, problem)


def start(cluster: ClusterSpec, *, allow_commands: bool) -> None:
    """Add the experiment controller to a running cluster, or replace it if its options differ.

    Raises ActorError.
    """
    actor = experiment_controller(cluster, allow_commands=allow_commands)
    if state(cluster.folder) and actor not in added.read(cluster.folder):
        control.call(cluster.folder, messages.Remove(NAME), timeout_s=120)
    control.call(cluster.folder, messages.Add(actor))


def state(folder: str) -> dict[str, Any]:
    """Return the experiment controller's status, or an empty dict if it is not enabled."""
    entry: dict[str, Any] = control.call(folder, messages.GetStates()).get(NAME, {})
    return entry
