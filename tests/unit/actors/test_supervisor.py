"""The supervisor over the local host, with components that fail on demand."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import ClassVar

import pytest
from local_host import LocalHost
from patience import run_without_stalls, within

from actors import added, control, discovery, overrides
from actors.component import ActorSpec, ComponentSpec, Health
from actors.control import messages, server
from actors.errors import ActorError, HostUnavailable, MachineAway, NotFound
from actors.seams import system_seams
from actors.supervision import Policy
from actors.supervisor import UNRESPONSIVE, Supervisor, stop_waves

STORY: list[str] = []
POLICY = Policy(
    first_delay_s=0.01,
    delay_max_s=0.05,
    probe_period_s=0.01,
    probe_timeout_s=0.05,
    silence_max_s=0.15,
)


class Obedient:
    """A component that starts, responds and stops. `config` sets which step fails, and how
    often.
    """

    refusals: ClassVar[dict[str, int]] = {}
    address = "127.0.0.1:1"

    async def start(self, seams, config):
        self.name = config["name"]
        if Obedient.refusals.get(self.name, 0) > 0:
            Obedient.refusals[self.name] -= 1
            raise OSError("address already in use")
        self.silent = config.get("silent", False)
        self.fails = config.get("fails", False)
        STORY.append(f"start {self.name}")

    async def stop(self):
        STORY.append(f"stop {self.name}")

    async def health(self):
        if self.silent and STORY.count(f"start {self.name}") == 1:
            await asyncio.Event().wait()
        if self.fails and STORY.count(f"start {self.name}") == 1:
            return Health(False, "the disk is gone", failed=True)
        return Health(True, "fine")


def spec(name: str, kind: str = "store", **config) -> ActorSpec:
    path = f"{__name__}:Obedient"
    return ActorSpec(name, kind, (ComponentSpec(path, {"name": name, **config}),))


def supervise(specs: list[ActorSpec], body: Callable[[Supervisor], Awaitable[None]], **options):
    async def main() -> None:
        STORY.clear()
        seams = system_seams()
        supervisor = Supervisor(
            LocalHost(seams), tuple(specs), seams.clock, policy=POLICY, **options
        )
        await supervisor.start()
        async with within():
            await body(supervisor)
            await supervisor.stop()

    run_without_stalls(main())


def test_a_removed_actor_stops_permanently():
    async def body(supervisor: Supervisor) -> None:
        while not all(entry["ready"] for entry in supervisor.picture().values()):
            await asyncio.sleep(0.01)
        await supervisor.remove("a")
        assert STORY[-1] == "stop a"
        assert list(supervisor.picture()) == ["b"]
        with pytest.raises(NotFound):
            await supervisor.restart("a")

    supervise([spec("a"), spec("b")], body)


@pytest.fixture(autouse=True)
def _nothing_refuses():
    Obedient.refusals = {}


async def until(condition: Callable[[], bool]) -> None:
    while not condition():
        await asyncio.sleep(0.001)


def ready(supervisor: Supervisor, name: str) -> bool:
    return supervisor.picture()[name]["ready"]


class Travelling(LocalHost):
    """A host that is initially unavailable."""

    is_there = False

    async def spawn(self, spec):
        if not self.is_there:
            raise MachineAway("10.0.0.3 is not in the Ray cluster")
        return await super().spawn(spec)


def test_an_actor_waits_for_its_host_and_starts_when_it_returns():
    """Invariant: An actor that needs its disk runs only on the host of that disk.

    Implemented in `layout._machines`, `supervisor.Supervisor._run_once`. See also
    `test_a_cluster_starts_without_a_host_unless_it_has_the_store_majority`.
    """

    async def main() -> None:
        seams = system_seams()
        host = Travelling(seams)
        policy = replace(POLICY, look_for_machine_s=0.01)
        supervisor = Supervisor(host, (spec("a"),), seams.clock, policy=policy)
        await supervisor.start()
        async with within():
            await until(lambda: supervisor.picture()["a"]["phase"] == "away")
            told = supervisor.picture()["a"]
            assert (told["detail"], told["restarts"]) == ("10.0.0.3 is not in the Ray cluster", 0)
            host.is_there = True
            await until(lambda: ready(supervisor, "a"))
            await supervisor.stop()

    run_without_stalls(main())


def test_an_actor_that_is_added_runs_and_stops_with_the_others():
    async def body(supervisor):
        await until(lambda: ready(supervisor, "a"))
        supervisor.add(spec("b"))
        supervisor.add(spec("b"))
        await until(lambda: ready(supervisor, "b"))
        assert STORY.count("start b") == 1

    supervise([spec("a")], body)
    assert "stop b" in STORY


def test_added_actors_are_known_to_the_next_supervisor(tmp_path):
    files = ((str(tmp_path / "key"), b"text\n"),)
    first, second = spec("a"), replace(spec("b", since=1), files=files, host="host=x")
    for each in (first, second, first):
        added.keep(str(tmp_path), each)
    assert set(map(str, added.read(str(tmp_path)))) == {str(first), str(second)}
    assert (tmp_path / added.FILE_NAME).stat().st_mode & 0o77 == 0
    with pytest.raises(ValueError, match="invalid actor spec"):
        added.from_dict({"name": "c"})


def test_a_killed_actor_is_started_again():
    async def body(supervisor):
        await until(lambda: ready(supervisor, "a"))
        await supervisor.kill("a")
        await until(lambda: STORY.count("start a") == 2 and ready(supervisor, "a"))
        assert supervisor.picture()["a"]["restarts"] == 1

    supervise([spec("a")], body)


def test_an_actor_on_hold_stays_down():
    async def body(supervisor):
        await until(lambda: ready(supervisor, "a") and ready(supervisor, "b"))
        await supervisor.kill("a", hold_s=60.0)
        await until(lambda: supervisor.picture()["a"]["phase"] == "waiting")
        for _ in range(5):
            await supervisor.kill("b")
            await until(lambda: ready(supervisor, "b"))
        assert STORY.count("start a") == 1
        assert supervisor.picture()["a"]["detail"].startswith("held down until 20")
        await supervisor.release("a")
        await until(lambda: ready(supervisor, "a"))
        with pytest.raises(NotFound, match="a is not held down"):
            await supervisor.release("a")

    supervise([spec("a"), spec("b")], body)


def test_a_start_that_fails_is_tried_again_and_its_error_is_shown():
    Obedient.refusals = {"a": 3}
    seen = []

    async def body(supervisor):
        await until(lambda: ready(supervisor, "a"))

    supervise([spec("a")], body, publish=lambda picture: seen.append(picture["a"]["last_error"]))
    assert any("address already in use" in error for error in seen)


def test_an_actor_that_responds_to_no_probe_is_replaced():
    async def body(supervisor):
        await until(lambda: STORY.count("start a") == 2 and ready(supervisor, "a"))

    supervise([spec("a", silent=True)], body)


def test_a_component_that_reports_failure_is_restarted():
    async def body(supervisor):
        await until(lambda: STORY.count("start a") == 2 and ready(supervisor, "a"))
        assert supervisor.picture()["a"]["restarts"] == 1

    supervise([spec("a", fails=True)], body)


def test_new_settings_start_a_waiting_actor_at_once():
    Obedient.refusals = {"a": 10**9}

    async def body(supervisor):
        await until(lambda: supervisor.picture()["a"]["restarts"] == 3)
        await supervisor.configure("a", {"name": "renamed"})
        await until(lambda: ready(supervisor, "a"))
        await supervisor.configure("a", {"name": "renamed again"})
        await until(lambda: "start renamed again" in STORY and ready(supervisor, "a"))
        await supervisor.configure("a", {"name": "renamed again"})
        assert ready(supervisor, "a")
        assert STORY.count("start renamed again") == 1

    supervise([spec("a")], body)


def test_the_cause_of_a_component_failure_stays_visible():
    seen = []

    async def body(supervisor):
        await until(lambda: STORY.count("start a") == 2 and ready(supervisor, "a"))

    supervise([spec("a", fails=True)], body, publish=lambda picture: seen.append(picture["a"]))
    assert "the disk is gone" in {entry["last_error"] for entry in seen}


def test_changed_settings_are_kept(tmp_path):
    assert overrides.read(str(tmp_path)) == {}
    overrides.add(str(tmp_path), "store-0", {"identity": 1})
    overrides.add(str(tmp_path), "store-0", {"identity": 2})
    overrides.add(str(tmp_path), "store-1", {"other": 3})
    assert overrides.read(str(tmp_path)) == {"store-0": {"identity": 2}, "store-1": {"other": 3}}


def test_killing_an_unknown_actor_lists_the_known_ones():
    async def body(supervisor):
        with pytest.raises(NotFound, match="there are: a, b"):
            await supervisor.kill("c")

    supervise([spec("a"), spec("b")], body)


def test_writers_stop_before_their_dependencies():
    specs = [spec("s", "store"), spec("n", "node"), spec("api", "api-server"), spec("x", "other")]
    assert stop_waves(specs) == [["x"], ["n"], ["api"], ["s"]]

    async def body(supervisor):
        await until(lambda: all(ready(supervisor, each.name) for each in specs))

    supervise(specs, body)
    assert [line for line in STORY if line.startswith("stop")] == [
        "stop x", "stop n", "stop api", "stop s",
    ]  # fmt: skip


def test_the_control_socket_responds_and_reports_errors(tmp_path):
    async def handler(request):
        if isinstance(request, messages.Kill):
            raise NotFound("no component named 'x'")
        return {"echo": request.encode()}

    async def main():
        async with await server.serve(str(tmp_path), handler):
            call = asyncio.to_thread
            answer = await call(control.call, str(tmp_path), messages.GetStates())
            assert answer == {"echo": {"verb": "picture"}}
            with pytest.raises(ActorError, match="no component"):
                await call(control.call, str(tmp_path), messages.Kill("x"))

    run_without_stalls(main())
    with pytest.raises(HostUnavailable):
        control.call(str(tmp_path), messages.GetStates())


def test_the_endpoints_file_is_replaced_atomically(tmp_path):
    assert discovery.read(str(tmp_path)) == {}
    discovery.publish(str(tmp_path), {"store-0": {"pid": 1}})
    discovery.publish(str(tmp_path), {"store-0": {"pid": 2}})
    assert discovery.read(str(tmp_path)) == {"store-0": {"pid": 2}}
    assert json.loads((tmp_path / "endpoints.json").read_text()) == {"store-0": {"pid": 2}}
    assert [path.name for path in tmp_path.iterdir()] == ["endpoints.json"]


@pytest.mark.parametrize("fault", ["pause", "cpu"])
def test_only_a_pause_stays_active_while_its_component_does_not_respond(fault, monkeypatch):
    faults, published = [{"fault": fault}], []
    responses = [{"faults": faults}, None, None, {}, None]

    async def body(supervisor: Supervisor) -> None:
        async def health(_self):
            published.append(supervisor.picture()["a"]["facts"])
            facts = responses.pop(0) if responses else {}
            if facts is None:
                await asyncio.Event().wait()
            return Health(True, "", facts)

        monkeypatch.setattr(Obedient, "health", health)
        await until(lambda: len(published) > 5)

    monkeypatch.setitem(globals(), "POLICY", replace(POLICY, silence_max_s=600))
    supervise([spec("a")], body)
    shown = [each.get("faults") for each in published if each.get("reason") == UNRESPONSIVE]
    assert shown == ([faults, faults, None] if fault == "pause" else [None] * 3)
