"""The process runtime with real processes: start, logs, exit codes, killing, adoption, reaping."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Coroutine
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import uvloop
from patience import comes_true, seconds

from cluster.engine import records
from cluster.engine.containers.killing import kill_container, terminate
from cluster.engine.interface.containers import (
    Container,
    ContainerSpec,
    Mount,
    Resources,
    RuntimeFailure,
)
from cluster.engine.interface.interactive import StreamOptions
from cluster.engine.runtime import ProcessRuntime
from cluster.engine.system import host_mounts, linux
from cluster.kubelet.runtimes.reap import power_off, reap

pytestmark = pytest.mark.needs("containers")


@pytest.fixture(params=[pytest.param("root", marks=pytest.mark.needs("mounts")), "plain"])
def isolation(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def data_dir(tmp_path: Path) -> Any:
    yield str(tmp_path / "node")
    reap(str(tmp_path / "node"))


def spec(data_dir: str, *command: str, **changes: Any) -> ContainerSpec:
    values: dict[str, Any] = {
        "pod_uid": "uid-1",
        "name": "main",
        "attempt": 0,
        "container_id": uuid.uuid4().hex,
        "command": command,
        "env": {"PATH": os.environ["PATH"]},
        "log_path": os.path.join(data_dir, "logs", "0.log"),
        "hostname": "pod-1",
    }
    return ContainerSpec(**values | changes)


STARTED: list[ProcessRuntime] = []


async def runtime_at(data_dir: str, isolation: str) -> ProcessRuntime:
    """Start a runtime, which `in_test` stops."""
    runtime = ProcessRuntime(data_dir)
    STARTED.append(runtime)
    await runtime.start(lambda _uid: None)
    assert isolation == "plain" or runtime.isolation == isolation
    runtime.isolation = isolation
    return runtime


async def run_to_end(runtime: ProcessRuntime, wanted: ContainerSpec) -> Container:
    await runtime.run(wanted)
    assert await runtime.wait(wanted.container_id, seconds())
    return runtime.containers(wanted.pod_uid)[-1]


def log_lines(wanted: ContainerSpec) -> list[str]:
    return Path(wanted.log_path).read_text().splitlines()


def in_test(test: Coroutine[Any, Any, None], run: Any = asyncio.run) -> None:
    async def whole() -> None:
        try:
            await asyncio.wait_for(test, seconds())
        finally:
            while STARTED:
                await STARTED.pop().stop()

    run(whole())


def test_exit_code_and_both_streams_are_recorded(data_dir: str, isolation: str) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        wanted = spec(data_dir, "sh", "-c", "echo out; echo err >&2; exit 3")
        ended = await run_to_end(runtime, wanted)
        assert (ended.running, ended.exit_code, ended.reason) == (False, 3, "Error")
        found = {tuple(line.split(" ", 3)[1:]) for line in log_lines(wanted)}
        assert found == {("stdout", "F", "out"), ("stderr", "F", "err")}

    in_test(test())


def test_containers_are_isolated_if_the_nodes_path_has_no_system_directory(
    data_dir: str, isolation: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", data_dir)

    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        container = await run_to_end(runtime, spec(data_dir, "sh", "-c", "exit 3", env={}))
        assert (runtime.isolation, container.exit_code) == (isolation, 3)

    in_test(test())


def test_without_cgroups_only_a_container_over_its_memory_limit_is_killed(
    data_dir: str, isolation: str
) -> None:
    forks = "import os, time; x = b'x' * 40_000_000; os.fork(); os.fork(); print(); time.sleep(1e6)"

    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        program = partial(spec, data_dir, sys.executable, "-uc", forks)
        within = program(resources=Resources(memory_limit_bytes=100 << 20))
        await runtime.run(within)
        await comes_true(lambda: len(log_lines(within)) == 4)
        limit = Resources(memory_limit_bytes=20 << 20)
        killed = await run_to_end(runtime, program(name="over", container_id="2", resources=limit))
        assert (killed.exit_code, killed.reason) == (137, "OOMKilled")
        assert runtime.containers(within.pod_uid)[0].running, "forks share their pages"
        with pytest.raises(OSError, match="below current usage"):
            await runtime.resize(within.container_id, limit)

    in_test(test())


def test_an_unfinished_line_and_a_very_long_one_are_written_in_parts(data_dir: str) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, "plain")
        program = "print('x' * 40000); print('end', end='')"
        wanted = spec(data_dir, sys.executable, "-c", program)
        await run_to_end(runtime, wanted)
        parts = [line.split(" ", 3) for line in log_lines(wanted)]
        assert [(p[2], len(p[3])) for p in parts] == [
            ("P", 16384),
            ("P", 16384),
            ("F", 7232),
            ("P", 3),
        ]

    in_test(test())


def test_a_container_inherits_nothing_from_the_kubelet_on_any_event_loop(
    data_dir: str, isolation: str
) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        wanted = spec(data_dir, "sh", "-c", "ls /proc/self/fd | wc -l; sleep 1000")
        with socket.socket() as inherited:
            inherited.set_inheritable(True)
            await asyncio.wait_for(runtime.run(wanted), seconds())
        await comes_true(lambda: os.path.getsize(wanted.log_path) > 0)
        assert log_lines(wanted)[0].endswith("F 4")  # the standard three, and ls's own
        limits: dict[str, Any] = {"timeout_s": seconds(), "output_bytes_max": 100}
        result = await runtime.exec(wanted.container_id, ["ls", "/proc/self/fd"], **limits)
        assert result.output.split() == [b"0", b"1", b"2", b"3"]

    in_test(test(), uvloop.run)


def test_a_missing_program_is_an_error_that_names_it(data_dir: str, isolation: str) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        with pytest.raises(RuntimeFailure, match="no-such-program") as failure:
            await runtime.run(spec(data_dir, "no-such-program"))
        assert failure.value.reason == "RunContainerError"
        ended = runtime.containers("uid-1")[-1]
        assert (ended.exit_code, ended.reason) == (128, "StartError")

    in_test(test())


def test_a_container_without_a_command_reports_a_remedy(data_dir: str) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, "plain")
        with pytest.raises(RuntimeFailure, match="give the container a `command`") as failure:
            await runtime.run(spec(data_dir))
        assert failure.value.reason == "CreateContainerError"

    in_test(test())


POLITE = "trap 'exit 143' TERM; echo up; sleep 1000 & wait"


def test_sigterm_reaches_the_program_and_kill_ends_what_ignores_it(
    data_dir: str, isolation: str
) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        polite = spec(data_dir, "sh", "-c", POLITE, name="polite")
        deaf = spec(data_dir, "sh", "-c", "trap '' TERM; echo up; sleep 1000", name="deaf")
        for wanted in (polite, deaf):
            await runtime.run(wanted)
        await comes_true(lambda: len(log_lines(deaf)) == 2)
        for wanted in (polite, deaf):
            await runtime.signal(wanted.container_id)
        assert await runtime.wait(polite.container_id, seconds())
        assert not await runtime.wait(deaf.container_id, 0.2)
        await runtime.kill(deaf.container_id)
        codes = {c.name: c.exit_code for c in runtime.containers("uid-1")}
        assert codes == {"polite": 143, "deaf": 137}

    in_test(test())


def test_nothing_that_a_container_started_outlives_it(data_dir: str, isolation: str) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        mark = f"7{time.time_ns() % 10**8}"
        await run_to_end(runtime, spec(data_dir, "sh", "-c", f"setsid sleep {mark} & exit 0"))
        assert not processes_with(mark)

    in_test(test())


def processes_with(argument: str) -> list[str]:
    found = []
    for name in filter(str.isdigit, os.listdir("/proc")):
        try:
            words = Path(f"/proc/{name}/cmdline").read_bytes().split(b"\0")
        except (FileNotFoundError, ProcessLookupError):
            continue
        if argument.encode() in words:
            found.append(name)
    return found


@pytest.mark.needs("mounts")
def test_volumes_are_at_their_paths_and_writes_stay_in_the_container(
    data_dir: str, tmp_path: Path
) -> None:
    volume = tmp_path / "volume"
    volume.mkdir()
    (volume / "key").write_text("value\n")
    marker = f"/etc/raykube-test-{uuid.uuid4().hex}"

    async def test() -> None:
        runtime = await runtime_at(data_dir, "root")
        program = f"cat /var/run/a/key; touch {marker}; hostname; echo $$; touch /var/run/a/no"
        mounts = [Mount(str(volume), "/var/run/a", read_only=True)]
        wanted = spec(data_dir, "sh", "-c", program, mounts=mounts)
        ended = await run_to_end(runtime, wanted)
        texts = [line.split(" ", 3)[3] for line in log_lines(wanted)]
        assert texts[:3] == ["value", "pod-1", "1"]
        assert "Read-only file system" in texts[3]
        assert ended.exit_code != 0
        assert not os.path.exists(marker)
        assert sorted(os.listdir(volume)) == ["key"]

    in_test(test())


HOOK = """
import json, os, subprocess, sys
state = json.load(sys.stdin)
root = json.load(open(os.path.join(state["bundle"], "config.json")))["root"]["path"]
os.symlink("/usr/lib/one", os.path.join(root, "etc", sys.argv[1]))
subprocess.run(["mount", "--bind", "/proc/version", os.path.join(root, "proc/uptime")], check=True)
assert os.path.exists(f"/proc/{state['pid']}/status"), state
"""


@pytest.mark.needs("mounts")
@pytest.mark.parametrize("own_users", [False, True])
@pytest.mark.needs("user-namespaces")
def test_driver_hooks_change_only_the_files_and_mounts_of_the_container(
    data_dir: str, own_users: bool
) -> None:
    """`own_users` emulates a rootless cluster."""
    link = f"raykube-test-{uuid.uuid4().hex}"
    on_machine = {"hookName": "createContainer", "path": sys.executable, "timeout": 60}
    on_machine["args"] = [sys.executable, "-c", HOOK, link]
    inside = {"hookName": "startContainer", "path": "/bin/sh"}
    inside["args"] = ["sh", "-c", f"readlink /etc/{link} > /dev/{link}.read"]

    async def test() -> None:
        runtime = await runtime_at(data_dir, "root")
        if own_users:
            runtime.isolation, runtime._own_users = "plain", await runtime._works("user")
            assert runtime._own_users
        program = f"cat /dev/{link}.read /proc/uptime"
        wanted = spec(
            data_dir, "sh", "-c", program, hooks=[inside, on_machine], read_only_root=True
        )
        ended = await run_to_end(runtime, wanted)
        texts = [line.split(" ", 3)[3] for line in log_lines(wanted)]
        assert texts[0] == "/usr/lib/one"
        assert texts[1].startswith("Linux version")
        assert ended.exit_code == 0
        assert not os.path.lexists(f"/etc/{link}")
        assert "version" not in Path("/proc/uptime").read_text()
        assert data_dir not in Path("/proc/self/mountinfo").read_text()

    in_test(test())


@pytest.mark.needs("mounts")
@pytest.mark.parametrize(
    ("script", "timeout_s", "why"),
    [("echo no such gpu >&2; exit 3", 60, "exit status 3: no such gpu"),
     ("sleep 100", 1, "timed out after 1 s")],
)  # fmt: skip
def test_a_hook_that_fails_keeps_the_container_from_starting(
    data_dir: str, script: str, timeout_s: int, why: str
) -> None:
    hook = {"hookName": "prestart", "path": "/bin/sh", "args": ["sh", "-c", script]}

    async def test() -> None:
        runtime = await runtime_at(data_dir, "root")
        with pytest.raises(RuntimeFailure, match=f"prestart hook /bin/sh.*{why}"):
            await runtime.run(spec(data_dir, "true", hooks=[hook | {"timeout": timeout_s}]))

    in_test(test())


def test_plain_mode_links_volumes_under_an_environment_variable(
    data_dir: str, tmp_path: Path
) -> None:
    (tmp_path / "key").write_text("value\n")

    async def test() -> None:
        runtime = await runtime_at(data_dir, "plain")
        mounts = [Mount(str(tmp_path), "/etc/a")]
        wanted = spec(data_dir, "sh", "-c", "cat $RAYKUBE_MOUNTS/etc/a/key", mounts=mounts)
        await run_to_end(runtime, wanted)
        assert log_lines(wanted)[0].endswith("F value")

    in_test(test())


def test_exec_runs_inside_and_is_cut_off_in_time_and_size(data_dir: str, isolation: str) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        wanted = spec(data_dir, "sleep", "1000", env={"PATH": os.environ["PATH"], "A": "b"})
        await runtime.run(wanted)
        run = runtime.exec
        limits: dict[str, Any] = {"timeout_s": seconds(), "output_bytes_max": 5}
        result = await run(wanted.container_id, ["sh", "-c", "echo $A-123456; exit 4"], **limits)
        assert (result.exit_code, result.output) == (4, b"b-123")
        limits["timeout_s"] = 0.3
        result = await run(wanted.container_id, ["sleep", "88.25"], **limits)
        assert result.timed_out
        await comes_true(lambda: not processes_with("88.25"))

    in_test(test())


def test_a_command_that_was_cut_off_is_reaped_by_its_own_parent(
    data_dir: str, isolation: str
) -> None:
    """Otherwise the container could not exit on a host whose init does not reap orphans."""

    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        container = await runtime.run(spec(data_dir, "sleep", "1000"))
        before = set(linux.children(os.getpid()))
        linux.prctl(linux.PR_SET_CHILD_SUBREAPER, 1)
        try:
            result = await runtime.exec(
                container.container_id, ["sleep", "1000"], timeout_s=1, output_bytes_max=1
            )
        finally:
            linux.prctl(linux.PR_SET_CHILD_SUBREAPER, 0)
        assert result.timed_out
        assert set(linux.children(os.getpid())) <= before

    in_test(test())


def test_exec_reports_a_missing_program_and_accepts_a_long_command(data_dir: str) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, "plain")
        name = (await runtime.run(spec(data_dir, "sleep", "1000"))).container_id
        with pytest.raises(RuntimeFailure, match="executable file not found"):
            await runtime.open(name, ["nosuch"], StreamOptions(stdout=True))
        words = ["x" * 100_000] * 5
        result = await runtime.exec(name, ["echo", *words], timeout_s=60, output_bytes_max=1 << 20)
        assert result.output.decode().split() == words

    in_test(test())


def test_a_container_that_is_killed_before_its_shim_runs_never_starts(
    data_dir: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, "plain")
        launch = runtime._launcher.launch

        async def launch_late(folder: str) -> str:
            kill_container(folder)
            return await launch(folder)

        monkeypatch.setattr(runtime._launcher, "launch", launch_late)
        with contextlib.suppress(RuntimeFailure):
            await runtime.run(spec(data_dir, "sleep", "1000"))
        assert reap(data_dir).processes == 0

    in_test(test())


def test_a_shutdown_records_the_exit_of_a_container_that_ignores_sigterm(data_dir: str) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, "plain")
        stubborn = spec(data_dir, "sh", "-c", "trap '' TERM; echo ready; exec sleep 1000")
        await runtime.run(stubborn)
        await comes_true(lambda: "ready" in Path(stubborn.log_path).read_text())
        terminate([data_dir], grace_s=0)
        assert await runtime.wait(stubborn.container_id, seconds())
        (container,) = runtime.containers("uid-1")
        assert (container.exit_code, container.reason) == (137, "Error")
        assert container.finished_at_s > container.started_at_s

    in_test(test())


KUBELET_THAT_HANGS = """
import asyncio, sys
sys.path.insert(0, sys.argv[1])
from cluster.engine.interface.containers import ContainerSpec
from cluster.engine.runtime import ProcessRuntime
async def main():
    runtime = ProcessRuntime(sys.argv[2])
    await runtime.start(lambda uid: None)
    runtime.isolation = sys.argv[3]
    await runtime.run(ContainerSpec("uid-1", "main", 0, "id-1",
        ["sh", "-c", "trap 'exit 143' TERM; sleep 0.7; echo second; sleep 1000 & wait"],
        {"PATH": "/usr/bin:/bin"}, sys.argv[2] + "/logs/0.log", hostname="a"))
    print("running", flush=True)
    await asyncio.sleep(1000)
asyncio.run(main())
"""


def test_containers_survive_a_killed_kubelet_and_are_adopted(data_dir: str, isolation: str) -> None:
    root = str(Path(__file__).parents[3])
    command = [sys.executable, "-c", KUBELET_THAT_HANGS, root, data_dir, isolation]
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as kubelet:
        assert kubelet.stdout is not None
        assert kubelet.stdout.readline() == b"running\n"
        os.killpg(kubelet.pid, signal.SIGKILL)
    process = records.process_of(records.folder_of(data_dir, "uid-1", "main", 0))
    assert process is not None

    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        (found,) = runtime.containers("uid-1")
        assert found.running
        assert process.is_alive()
        log = Path(found.log_path)
        await comes_true(lambda: "second" in log.read_text())
        await runtime.signal("id-1")
        assert await runtime.wait("id-1", seconds())
        assert runtime.containers("uid-1")[0].exit_code == 143

    in_test(test())


def test_a_container_whose_shim_was_killed_is_reported_as_ended(
    data_dir: str, isolation: str
) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        wanted = spec(data_dir, "sleep", "1000")
        await runtime.run(wanted)
        process = records.process_of(records.folder_of(data_dir, "uid-1", "main", 0))
        assert process is not None
        os.kill(process.pid, signal.SIGKILL)
        assert await runtime.wait(wanted.container_id, seconds())
        ended = runtime.containers("uid-1")[0]
        assert (ended.exit_code, ended.reason) == (137, "ContainerStatusUnknown")
        init = records.init_of(records.folder_of(data_dir, "uid-1", "main", 0))
        assert init is not None
        assert not init.is_alive()

    in_test(test())


def test_reap_leaves_no_process_mount_or_directory(data_dir: str, isolation: str) -> None:
    mark = f"8{time.time_ns() % 10**8}"

    async def test() -> None:
        runtime = await runtime_at(data_dir, isolation)
        program = f"setsid sleep {mark} & sleep {mark}"
        await runtime.run(spec(data_dir, "sh", "-c", program))
        await comes_true(lambda: len(processes_with(mark)) == 2)
        await runtime.stop()

    in_test(test())
    assert power_off(data_dir) >= 2
    assert not processes_with(mark)
    assert os.listdir(os.path.join(data_dir, "pods")) == ["uid-1"]
    reap(data_dir)
    assert not os.path.exists(os.path.join(data_dir, "pods"))
    assert not [point for point, _ in host_mounts.mounts() if point.startswith(data_dir)]


def test_a_launcher_that_was_killed_is_replaced_and_ends_with_the_kubelet(data_dir: str) -> None:
    async def test() -> None:
        runtime = await runtime_at(data_dir, "plain")
        await run_to_end(runtime, spec(data_dir, "true"))
        first = runtime._launcher._process
        assert first is not None
        first.kill()
        await first.wait()
        again = spec(data_dir, "true", attempt=1, container_id="again")
        assert (await run_to_end(runtime, again)).exit_code == 0
        second = runtime._launcher._process
        assert second is not None
        assert second.pid != first.pid
        await runtime.stop()
        assert second.returncode is not None

    in_test(test())
