"""Nothing leaves its container, whichever executor runs it and whichever release started it.

The tests only check access. They never write to the host's settings.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import stat
import subprocess
import sys
import uuid
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import releases
from patience import comes_true, seconds

from cluster.engine import records
from cluster.engine.cgroups import detection
from cluster.engine.interface.containers import (
    ContainerSpec,
    Mount,
    PodSandbox,
    RuntimeFailure,
    SandboxFailure,
)
from cluster.engine.runtime import ProcessRuntime
from cluster.kubelet.runtimes.reap import power_off, reap

pytestmark = pytest.mark.needs("mounts")
PROJECT = Path(__file__).parents[3]
RELEASE_WITHOUT_BUNDLES = "0.1-update"
LOOP_CONTROL = os.makedev(10, 237)
"""A device that has no data, and on which an open has no effect."""
OUTSIDE = "if [ -w proc/sys/kernel/core_pattern ]; then echo outside; else echo inside; fi"


class Node:
    def __init__(self, folder: Path, executor: str, **options: Any) -> None:
        folder.mkdir(exist_ok=True)
        self.folder, self.groups = folder, detection.open_tree(str(folder))
        self.runtime = ProcessRuntime(
            str(folder), groups=self.groups, oci_runtime=executor, **options
        )

    async def start(self, *command: str, **changes: Any) -> ContainerSpec:
        name = uuid.uuid4().hex
        changes.setdefault("sandbox", PodSandbox("pod", cgroup_parent="pod"))
        spec = ContainerSpec("pod", name, 0, name, command, {}, f"{self.folder}/{name}", **changes)
        await self.runtime.run_pod(changes["sandbox"])
        await self.runtime.run(spec)
        return spec

    async def output(self, *command: str, **changes: Any) -> list[str]:
        spec = await self.start(*command, **changes)
        assert await self.runtime.wait(spec.container_id, seconds())
        return log(spec.log_path)

    async def exec(self, container_id: str, script: str) -> list[str]:
        result = await self.runtime.exec(
            container_id, ["sh", "-c", script], timeout_s=seconds(), output_bytes_max=4096
        )
        return result.output.decode().split()

    def run(self, test: Callable[[], Awaitable[None]]) -> None:
        async def whole() -> None:
            try:
                await self.runtime.start(lambda _uid: None)
                await asyncio.wait_for(test(), seconds(120))
            finally:
                await self.runtime.stop()

        asyncio.run(whole())


def log(path: str) -> list[str]:
    return [line.split(" ", 3)[3] for line in Path(path).read_text().splitlines()]


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path / "node"
    reap(str(tmp_path / "node"))


@pytest.fixture(params=["builtin", pytest.param("runc", marks=pytest.mark.needs("runc"))])
def node(request: pytest.FixtureRequest, folder: Path) -> Node:
    return Node(folder, request.param)


def test_a_working_directory_in_proc_stays_inside_the_container(node: Node) -> None:
    """Invariant: A pod's working directory and mount points are inside its container's root.

    Implemented in `system.paths`. See also
    `test_probes_give_the_same_results_under_runc_and_the_built_in_executor`.
    """

    async def test() -> None:
        assert await node.output("sh", "-c", OUTSIDE, working_dir="/proc/1/root") == ["inside"]
        spec = await node.start("sleep", "1000", working_dir="/proc/1/root")
        assert await node.exec(spec.container_id, OUTSIDE) == ["inside"]

    node.run(test)


def test_a_container_cannot_modify_the_helpers_executable_or_the_hosts_devices(
    folder: Path, tmp_path: Path
) -> None:
    node = Node(folder, "builtin")
    program = """
import os
print(bool(os.statvfs("/proc/self/exe").f_flag & os.ST_RDONLY))
print(os.stat("/dev/null").st_dev, os.fstat(0).st_dev)
"""

    async def test() -> None:
        read_only, devices = (await node.output("/proc/self/exe", "-c", program))[-2:]
        assert read_only == "True"
        assert str(os.stat("/dev/null").st_dev) not in devices.split()
        (tmp_path / "dev").mkdir()
        (tmp_path / "dev/null").symlink_to("/proc/version")
        with pytest.raises(RuntimeFailure, match="not the null device"):
            await node.start("true", mounts=[Mount(str(tmp_path / "dev"), "/dev")])

    node.run(test)


def test_a_device_node_in_a_volume_cannot_be_opened_through_a_sub_path(
    node: Node, tmp_path: Path
) -> None:
    os.mknod(tmp_path / "node-file", stat.S_IFCHR | 0o666, LOOP_CONTROL)
    script = "(: < /device) 2>/dev/null && echo opened || echo denied"

    async def test() -> None:
        made_by_a_pod = Mount(str(tmp_path / "node-file"), "/device")
        assert await node.output("sh", "-c", script, mounts=[made_by_a_pod]) == ["denied"]
        if os.path.exists("/dev/loop-control"):
            of_a_driver = Mount("/dev/loop-control", "/device", is_device=True)
            assert await node.output("sh", "-c", script, mounts=[of_a_driver]) == ["opened"]

    node.run(test)


def test_the_pause_process_of_a_shared_pid_namespace_reaps_and_reveals_nothing(node: Node) -> None:
    script = """
    tr -d '\\0' < /proc/1/cmdline; echo; ls /proc/1/root/ 2>/dev/null | wc -l
    orphan=$(sh -c 'true & echo $!'); while [ -e /proc/$orphan ]; do sleep 0.02; done; echo reaped
    """
    shared = PodSandbox("pod", share_processes=True, cgroup_parent="pod")

    async def test() -> None:
        found = await node.output(
            "sh", "-c", script, sandbox=shared, add_capabilities=["SYS_PTRACE"]
        )
        assert found == ["/pause", "0", "reaped"]

    node.run(test)


def test_a_killed_shim_or_a_power_cut_leaves_no_process_and_no_cgroup(node: Node) -> None:
    async def test() -> None:
        first, second = [await node.start("sleep", "1000") for _ in range(2)]
        folders = [records.folder_of(str(node.folder), "pod", s.name, 0) for s in (first, second)]
        shim = records.process_of(folders[0])
        assert shim is not None
        os.kill(shim.pid, 9)
        assert await node.runtime.wait(first.container_id, seconds())
        await node.runtime.stop()
        power_off(str(node.folder))
        assert not any(init is None or init.is_alive() for init in map(records.init_of, folders))
        reap(str(node.folder))
        left = {name for _, names, _ in os.walk("/sys/fs/cgroup") for name in names}
        assert not left & {first.container_id, second.container_id}

    node.run(test)


@pytest.mark.needs("nginx")
def test_unprivileged_nginx_logs_through_links_to_dev_stdout(node: Node, tmp_path: Path) -> None:
    site = tmp_path / "site"
    site.mkdir(mode=0o755)
    (site / "access.log").symlink_to("/dev/stdout")
    (site / "error.log").symlink_to("/dev/stderr")
    temporary = "".join(
        f"{name}_temp_path /tmp; " for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    (site / "nginx.conf").write_text(
        "daemon off; pid /tmp/pid; error_log /site/error.log notice; events {} "
        f"http {{ {temporary} access_log /site/access.log; "
        "server { listen unix:/tmp/http; return 200 page; } }"
    )

    async def test() -> None:
        command = (str(shutil.which("nginx")), "-e", "stderr", "-c", "/site/nginx.conf")
        spec = await node.start(*command, uid=101, mounts=[Mount(str(site), "/site")])
        await comes_true(lambda: "start worker process" in "".join(log(spec.log_path)))
        fetch = "curl -s --unix-socket /tmp/http http://localhost/"
        assert await node.exec(spec.container_id, fetch) == ["page"]
        await comes_true(lambda: '"GET / HTTP/1.1" 200' in "".join(log(spec.log_path)))

    node.run(test)


def test_auto_falls_back_to_the_built_in_executor_and_a_named_one_does_not(folder: Path) -> None:
    broken = {"runc": ["false"], "crun": ["no-such-program"]}
    node = Node(folder, "auto", oci_handlers=broken)

    async def test() -> None:
        assert node.runtime.version.endswith("+builtin")
        with pytest.raises(SandboxFailure, match='no runtime for "crun"'):
            await node.start("true", sandbox=PodSandbox("pod", runtime_handler="crun"))
        with pytest.raises(RuntimeFailure, match="false: exit code 1"):
            await node.start("true", sandbox=PodSandbox("pod", runtime_handler="runc"))

    node.run(test)
    with pytest.raises(ValueError, match="runc cannot be used: false: exit code 1"):
        Node(folder, "runc", oci_handlers=broken).run(test)


@pytest.mark.needs("gvisor")
def test_a_runtime_class_handler_runs_the_bundle_in_gvisor(folder: Path) -> None:
    node = Node(folder, "builtin")
    script = "trap 'exit 7' TERM; dmesg | head -1; while :; do sleep 1000 & wait; done"

    async def test() -> None:
        sandbox = PodSandbox("pod", runtime_handler="runsc", cgroup_parent="pod")
        spec = await node.start("sh", "-c", script, sandbox=sandbox, hostname="boxed")
        await comes_true(lambda: log(spec.log_path))
        assert "gVisor" in log(spec.log_path)[0]
        assert await node.exec(spec.container_id, "hostname") == ["boxed"]
        await node.runtime.end(spec.container_id, seconds())
        assert node.runtime.containers("pod")[0].exit_code == 7

    node.run(test)


EARLIER_KUBELET = """
import asyncio, sys
from cluster.kubelet.runtimes.base import ContainerSpec, PodSandbox, Seccomp
from cluster.kubelet.runtimes import interactive, launching, process
async def main():
    runtime, sandbox = process.ProcessRuntime(sys.argv[1]), PodSandbox("pod")
    await runtime.start(lambda uid: None)
    await runtime.run_pod(sandbox)
    await runtime.run(ContainerSpec(
        "pod", "old", 0, "old", ["sleep", "1000"], {"A": "b"}, sys.argv[1] + "/old.log",
        sandbox=sandbox, hostname="earlier", uid=1000, seccomp=Seccomp("RuntimeDefault")))
    launching._IMPORT_ROOT = sys.argv[2]  # The new version is installed while this kubelet runs.
    words = ["sh", "-c", "id -u; exit 3"]
    probe = await runtime.exec("old", words, timeout_s=99, output_bytes_max=99)
    assert (probe.exit_code, probe.output) == (3, b"1000\\n"), probe
    command = await runtime.open("old", ["hostname"], interactive.StreamOptions(stdout=True))
    assert (await command.stdout.read(), await command.wait()) == (b"earlier\\n", 0)
    await command.close()
    await runtime.run(ContainerSpec(
        "pod", "unprobed", 0, "unprobed", ["sleep", "1000"], {}, sys.argv[1] + "/unprobed.log"))
    await runtime.stop()
asyncio.run(main())
"""


@pytest.mark.needs("git-history")
def test_containers_of_a_release_without_bundles_keep_working(node: Node, tmp_path: Path) -> None:
    source = tmp_path / "source"
    releases.unpack(RELEASE_WITHOUT_BUNDLES, source)
    earlier = [sys.executable, "-c", EARLIER_KUBELET, str(node.folder), str(PROJECT)]
    subprocess.run(earlier, cwd=source, check=True)

    async def test() -> None:
        assert [each.running for each in node.runtime.containers("pod")] == [True, True]
        assert await node.exec("unprobed", "id -u") == ["0"]
        script = "id -u; hostname; echo $A; grep Seccomp: /proc/self/status"
        assert await node.exec("old", script) == ["1000", "earlier", "b", "Seccomp:", "2"]
        ipc = "readlink /proc/self/ns/ipc"
        assert await node.output("sh", "-c", ipc) == await node.exec("old", ipc)
        await node.runtime.end("old", seconds())
        assert node.runtime.containers("pod")[0].exit_code == 143

    node.run(test)
