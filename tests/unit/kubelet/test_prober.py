"""When probes run and what they conclude, in virtual time."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from types import SimpleNamespace

from actors.seams import system_seams
from actors.simulation.loop import VirtualLoop
from cluster.engine.interface.containers import ExecResult
from cluster.kubelet.pods.pod_worker import Health
from cluster.kubelet.probing.handlers import Handlers, Target
from cluster.kubelet.probing.prober import ContainerProber
from cluster.kubelet.stats.probe_results import ProbeResults

NEW = Health(started=False, ready=False)


def command(word, **settings):
    return {"exec": {"command": [word]}, **settings}


def probe(container, initial=NEW, terminating=False):
    """Probe a container for 55 s. Return its health, and the times at which each command ran."""
    loop, times = VirtualLoop(), {}
    origin_s = loop.time()

    def now_s():
        return loop.time() - origin_s

    async def execute(_id, words, **_limits):
        times.setdefault(words[0], []).append(round(now_s()))
        if words[0] == "unreachable":
            raise ConnectionRefusedError
        return ExecResult(int(words[0] == "false"))

    async def run():
        clock = SimpleNamespace(now=now_s, wall=now_s, sleep=asyncio.sleep)
        seams = replace(system_seams(), clock=clock)
        prober = ContainerProber(
            Target({"name": "c"} | container, "id", "127.0.0.1"),
            Handlers(SimpleNamespace(exec=execute), seams),
            seams,
            lambda: None,
            lambda _reason, _message: None,
            ProbeResults(),
            initial=initial,
            started_s=0.0,
            phase_s=-1.0,
        )
        prober.start()
        if terminating:
            prober.keep_only_readiness()
        await asyncio.sleep(55)
        await prober.stop()
        return prober.health

    try:
        return loop.run_until_complete(run()), times
    finally:
        loop.close()


def test_initial_delays_count_from_the_start_of_the_container():
    probes = {f"{k}Probe": command(k, initialDelaySeconds=30) for k in ("startup", "readiness")}
    assert probe(probes) == (Health(), {"startup": [39], "readiness": [39, 49]})


def test_a_liveness_probe_waits_for_its_period_and_stops_at_its_threshold():
    health, times = probe({"livenessProbe": command("false")})
    assert (health.live, times) == (False, {"false": [9, 19, 29]})


def test_only_the_readiness_probe_runs_during_termination():
    probes = {"livenessProbe": command("false"), "readinessProbe": command("true")}
    assert [*probe(probes, terminating=True)[1]] == ["true"]


def test_a_command_expands_only_literal_variables():
    env = [{"name": "A", "value": "a"}, {"name": "B", "valueFrom": {}}]
    _, times = probe({"env": env, "readinessProbe": command("$(A),$(B),$(C),$$(A)")})
    assert [*times] == ["a,,$(C),$(A)"]


def test_a_probe_that_cannot_run_neither_kills_nor_passes():
    for broken in (command("unreachable"), {"httpGet": {"port": "unknown"}}):
        health, _ = probe({"livenessProbe": broken, "readinessProbe": broken})
        assert health == Health(live=True, ready=False)


def test_an_adopted_container_does_not_repeat_its_startup_probe():
    assert probe({"startupProbe": command("false")}, Health(ready=False)) == (Health(), {})
