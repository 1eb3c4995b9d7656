"""Requests to container runtimes and the parsing of their responses, without a runtime."""

from __future__ import annotations

import asyncio
import json
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from cluster.engine.cgroups import swap
from cluster.engine.interface.containers import (
    AppArmor,
    ContainerSpec,
    Mount,
    PodSandbox,
    Resources,
    RuntimeFailure,
)
from cluster.engine.interface.images import Credentials, Image
from cluster.kubelet.pods import user_ranges
from cluster.kubelet.runtimes.choice import make
from cluster.kubelet.runtimes.cri import messages
from cluster.kubelet.runtimes.cri import protocol_pb2 as pb
from cluster.kubelet.runtimes.cri.streaming import RemoteCommand, Spdy, exit_code
from cluster.kubelet.runtimes.docker import log_copy
from cluster.kubelet.runtimes.docker import messages as docker
from cluster.kubelet.runtimes.docker.images import tagged
from cluster.kubelet.runtimes.docker.streaming import OutputReader
from cluster.streaming.spdy.session import Opened, Session

IMAGE = Image("i")
POD = PodSandbox("uid-1", name="web", hostname="web", log_folder="/logs")


def spec(**changes: Any) -> ContainerSpec:
    values: dict[str, Any] = {"sandbox": POD, "image": "busybox", "hostname": "web"}
    return ContainerSpec(
        "uid-1", "main", 2, "id", ["sh"], {}, "/logs/main/2.log", **values | changes
    )


def test_cpu_and_memory_are_converted_to_kernel_units() -> None:
    asked = Resources(
        cpu_request_milli=250, cpu_limit_milli=500, memory_limit_bytes=64, oom_score_adj=900
    )
    made = messages.linux_resources(asked)
    assert (made.cpu_shares, made.cpu_quota, made.cpu_period) == (256, 50_000, 100_000)
    assert (made.memory_limit_in_bytes, made.oom_score_adj) == (64, 900)
    nothing = messages.linux_resources(Resources())
    assert (nothing.cpu_shares, nothing.cpu_quota, nothing.memory_limit_in_bytes) == (2, 0, 0)


def test_swap_is_disabled_when_the_kernel_supports_it(tmp_path: Path) -> None:
    def asked() -> Any:
        limited_by = swap.file_of_machine(str(tmp_path))
        return messages.with_swap(
            messages.linux_resources(Resources(memory_limit_bytes=64)), limited_by
        )

    assert (dict(asked().unified), asked().memory_swap_limit_in_bytes) == ({}, 0)
    (tmp_path / "cgroup.controllers").touch()
    (tmp_path / "system.slice").mkdir()
    (tmp_path / "system.slice" / swap.V2).touch()
    assert dict(asked().unified) == {"memory.swap.max": "0"}
    (tmp_path / "memory").mkdir()
    (tmp_path / "memory" / swap.V1).touch()
    assert (dict(asked().unified), asked().memory_swap_limit_in_bytes) == ({}, 64)


def test_cgroup_parents_are_paths_only_if_the_runtime_uses_paths() -> None:
    def told(**options: Any) -> bool:
        return messages.takes_groups({"containerd": {"runtimes": {"runc": {"options": options}}}})

    assert told()
    assert not told(SystemdCgroup=True)
    assert not messages.takes_groups({})
    assert messages.takes_groups({"crio": {"CgroupManagerName": "cgroupfs"}})
    assert not messages.takes_groups({"crio": {"CgroupManagerName": "systemd"}})


def test_selinux_labels_and_relabelling_are_passed_on() -> None:
    pod = replace(POD, se_linux={"level": "s0:c1,c2"})
    mounts = [Mount("/secret", "/s", read_only=True, relabel=True), Mount("/host", "/h")]
    container = spec(sandbox=pod, mounts=mounts, se_linux={"type": "spc_t"})
    sandbox = messages.sandbox_config(pod, "/node", 0, on_host=False)
    assert sandbox.linux.security_context.selinux_options.level == "s0:c1,c2"
    config = messages.container_config(container, IMAGE, "/node", on_host=False)
    assert config.linux.security_context.selinux_options.type == "spc_t"
    assert [mount.selinux_relabel for mount in config.mounts] == [True, False]
    host = docker.sandbox_config(pod, "/node", "pause")["HostConfig"]
    assert host["SecurityOpt"] == ["label=level:s0:c1,c2"]
    host = docker.container_config(container, IMAGE, "/node", "sandbox")["HostConfig"]
    assert "label=type:spc_t" in host["SecurityOpt"]
    assert host["Binds"] == ["/secret:/s:ro,Z,rprivate"]
    assert [mount["Source"] for mount in host["Mounts"]] == ["/host"]


def test_device_names_are_passed_to_runtimes_with_cdi_support() -> None:
    assert messages.reads_cdi({})  # CRI-O
    version_2 = {"containerd": {}, "cdiSpecDirs": ["/etc/cdi"]}
    assert messages.reads_cdi(version_2)
    assert messages.reads_cdi(version_2 | {"enableCDI": True})
    assert not messages.reads_cdi(version_2 | {"enableCDI": False})
    assert not messages.reads_cdi({"containerd": {}})


def test_namespaces_follow_the_pod_spec() -> None:
    own = messages.namespaces(POD, on_host=False)
    assert (own.network, own.pid, own.ipc) == (pb.POD, pb.CONTAINER, pb.POD)
    host = PodSandbox("u", host_network=True, host_pid=True, host_ipc=True)
    shared = messages.namespaces(host, on_host=False)
    assert (shared.network, shared.pid, shared.ipc) == (pb.NODE, pb.NODE, pb.NODE)
    assert messages.namespaces(POD, on_host=True).network == pb.NODE
    target = messages.namespaces(POD, on_host=True, target_id="other")
    assert (target.pid, target.target_id) == (pb.TARGET, "other")


def test_a_host_name_is_set_only_with_a_pod_network() -> None:
    assert messages.sandbox_config(POD, "/node", 0, on_host=False).hostname == "web"
    assert messages.sandbox_config(POD, "/node", 0, on_host=True).hostname == ""


def test_the_image_user_is_kept_when_only_a_group_is_set() -> None:
    def security(image: Image, **changes: Any) -> Any:
        config = messages.container_config(spec(**changes), image, "/node", on_host=True)
        return config.linux.security_context

    made = security(Image("i", uid=7), gid=5)
    assert (made.run_as_user.value, made.run_as_group.value) == (7, 5)
    assert security(Image("i", username="guest"), gid=5).run_as_username == "guest"
    assert security(Image("i", uid=7), uid=0).run_as_user.value == 0
    rootless = security(Image("i"), gid=5)
    assert (rootless.HasField("run_as_user"), rootless.run_as_user.value) == (True, 0)


def test_profiles_of_apparmor_and_strict_groups_are_passed_on() -> None:
    def security(**changes: Any) -> Any:
        config = messages.container_config(spec(**changes), IMAGE, "/node", on_host=True)
        return config.linux.security_context

    def options(**changes: Any) -> Any:
        found = docker.container_config(spec(**changes), IMAGE, "/node", "holder")
        return found["HostConfig"]["SecurityOpt"]

    own, none = AppArmor("Localhost", "k8s-deny-write"), AppArmor("Unconfined")
    asked = security(app_armor=own).apparmor
    assert (asked.profile_type, asked.localhost_ref) == (asked.Localhost, "k8s-deny-write")
    assert not security().HasField("apparmor")
    assert security(app_armor=none).apparmor.profile_type == asked.Unconfined
    assert options(app_armor=own) == ["apparmor=k8s-deny-write", "seccomp=unconfined"]
    assert options(app_armor=none) == ["apparmor=unconfined", "seccomp=unconfined"]
    assert options() == ["seccomp=unconfined"]
    assert security(strict_groups=True).supplemental_groups_policy == pb.Strict


def test_a_user_namespace_pod_has_id_mapped_mounts() -> None:
    own = replace(POD, first_user=131072)
    wanted = spec(sandbox=own, mounts=[Mount("/a", "/b")])
    config = messages.container_config(wanted, IMAGE, "/node", on_host=False)
    (mount,) = config.mounts
    options = config.linux.security_context.namespace_options.userns_options
    sandbox = messages.sandbox_config(own, "/node", 0, on_host=False)
    assert sandbox.linux.security_context.namespace_options.userns_options == options
    assert options.mode == pb.POD
    for given in (options.uids, options.gids, mount.uidMappings, mount.gidMappings):
        assert [(m.host_id, m.container_id, m.length) for m in given] == [(131072, 0, 65536)]
    shared = messages.container_config(spec(), IMAGE, "/node", on_host=False)
    assert not shared.linux.security_context.namespace_options.HasField("userns_options")


def test_pods_get_distinct_host_id_ranges(tmp_path: Path) -> None:
    def first(uid: str, node: int = 0) -> int:
        return user_ranges.first_of(str(tmp_path), uid, node) // user_ranges.LENGTH

    assert [first("a"), first("b"), first("a")] == [1, 2, 1]
    shutil.rmtree(tmp_path / "pods/a")
    assert [first("c"), first("b")] == [1, 2]
    assert first("b", node=255) * user_ranges.LENGTH < 2**32


def test_docker_uses_the_image_user_when_only_a_group_is_set() -> None:
    def user(image: Image, **changes: Any) -> Any:
        return docker.container_config(spec(**changes), image, "/node", "holder")["User"]

    assert user(Image("i", uid=1000), gid=5) == "1000:5"
    assert user(Image("i", username="guest"), gid=5) == "guest:5"
    assert user(Image("i"), gid=5) == "0:5"
    assert user(Image("i", uid=1000), uid=7) == "7"
    assert user(Image("i", uid=1000)) == ""


def test_pod_labels_cannot_spoof_another_node() -> None:
    sly = PodSandbox("uid-1", labels={messages.NODE_FOLDER: "/other", "app": "web"})
    labels = messages.sandbox_config(sly, "/node", 0, on_host=True).labels
    assert labels[messages.NODE_FOLDER] == "/node"
    assert labels["app"] == "web"


def test_container_states_map_to_kubelet_states() -> None:
    def found(**values: Any) -> Any:
        status = pb.ContainerStatus(id="c", created_at=10**9, started_at=2 * 10**9, **values)
        return messages.container(status, "uid-1")

    running = found(state=pb.CONTAINER_RUNNING)
    assert (running.running, running.started_at_s, running.reason) == (True, 2.0, "")
    killed = found(state=pb.CONTAINER_EXITED, exit_code=137, finished_at=3 * 10**9)
    assert (killed.exit_code, killed.signal, killed.reason) == (137, 9, "Error")
    done = found(state=pb.CONTAINER_EXITED, finished_at=3 * 10**9)
    assert (done.exit_code, done.reason, done.finished_at_s) == (0, "Completed", 3.0)
    unknown = found(state=pb.CONTAINER_UNKNOWN)
    assert (unknown.exit_code, unknown.reason) == (137, "ContainerStatusUnknown")
    linux = pb.LinuxContainerUser(uid=1000, gid=50, supplemental_groups=[50, 60])
    assert found(user=pb.ContainerUser(linux=linux)).user == (1000, 50, (50, 60))
    assert found().user is None


def test_the_final_exec_status_gives_the_exit_code() -> None:
    cause = {"reason": "ExitCode", "message": "42"}
    failed = {"status": "Failure", "reason": "NonZeroExitCode", "details": {"causes": [cause]}}
    assert exit_code(b'{"status": "Success"}') == 0
    assert exit_code(json.dumps(failed).encode()) == 42
    with pytest.raises(RuntimeFailure, match=r"^no such program$"):
        exit_code(b'{"status": "Failure", "message": "Internal error occurred: no such program"}')
    with pytest.raises(RuntimeFailure, match="reported no exit status"):
        exit_code(b"")


class Leaving:
    """A link to a streaming server that sends all its data and closes before any reply."""

    def __init__(self) -> None:
        self._server = Session()
        self._said: asyncio.Queue[bytes] = asyncio.Queue()
        self._streams: dict[str, int] = {}
        self._gone = False

    async def read(self) -> bytes:
        return await self._said.get()

    async def write(self, data: bytes, *, urgent: bool = False) -> None:
        if self._gone:
            raise ConnectionResetError("the server has gone")
        for event in self._server.receive(data):
            assert isinstance(event, Opened)
            self._streams[event.headers["streamtype"]] = event.stream_id
        if len(self._streams) == 2:
            self._speak()

    def _speak(self) -> None:
        self._gone = True
        for _ in range(20):
            self._server.send(self._streams["stdout"], bytes(50_000))
            self._said.put_nowait(self._server.output())
        self._server.send(self._streams["error"], b'{"status": "Success"}')
        self._said.put_nowait(self._server.output())
        self._said.put_nowait(b"")

    def abort(self) -> None:
        """Nothing is held."""


def test_remaining_exec_output_is_read_after_the_server_closes() -> None:
    async def read_all() -> tuple[int, int]:
        link: Any = Leaving()
        connection = Spdy(link)
        names = ("error", "stdout")
        streams = {name: await connection.open({"streamtype": name}) for name in names}
        command, size = RemoteCommand(connection, streams), 0
        assert command.stdout is not None
        while data := await command.stdout.read():
            size += len(data)
        code = await command.wait()
        await command.close()
        return size, code

    assert asyncio.run(asyncio.wait_for(read_all(), 60)) == (1_000_000, 0)


def test_credentials_are_not_shown() -> None:
    assert "secret" not in repr(Credentials(username="u", password="secret"))


def test_an_image_without_a_tag_is_the_latest() -> None:
    assert tagged("busybox") == "busybox:latest"
    assert tagged("registry:5000/a/b") == "registry:5000/a/b:latest"
    assert tagged("a/b:1") == "a/b:1"
    assert tagged("a@sha256:0") == "a@sha256:0"


def test_docker_containers_join_the_namespaces_of_the_sandbox() -> None:
    host = docker.container_config(spec(), IMAGE, "/node", "holder")["HostConfig"]
    assert (host["IpcMode"], host["PidMode"], host["NetworkMode"]) == (
        "container:holder",
        "",
        "host",
    )
    sharing = PodSandbox("uid-1", share_processes=True)
    host = docker.container_config(spec(sandbox=sharing), IMAGE, "/node", "holder")["HostConfig"]
    assert host["PidMode"] == "container:holder"


def test_a_block_volume_is_a_device_in_docker_too() -> None:
    disk = Mount("/dev/loop7", "/dev/disk", read_only=True, is_device=True)
    config = docker.container_config(spec(mounts=[disk]), IMAGE, "/node", "holder")["HostConfig"]
    (device,) = config["Devices"]
    assert (device["PathInContainer"], device["CgroupPermissions"]) == ("/dev/disk", "r")
    assert config["Mounts"] == []


def test_dockers_output_is_cut_into_lines_wherever_it_is_split() -> None:
    frames = b"".join(
        bytes([stream, 0, 0, 0]) + len(text).to_bytes(4, "big") + text
        for stream, text in ((1, b"T1 one\n"), (2, b"T2 two"), (1, b"T3 \n"))
    )

    async def lines(tty: bool) -> list[tuple[bytes, bytes]]:
        pieces = (frames[at : at + 3] for at in range(0, len(frames), 3))

        async def read() -> bytes:
            return next(pieces, b"")

        return [each async for each in log_copy._lines(OutputReader(read), tty=tty)]

    expected = [(b"stdout", b"T1 one\n"), (b"stderr", b"T2 two"), (b"stdout", b"T3 \n")]
    assert asyncio.run(lines(tty=False)) == expected


def test_log_copying_resumes_after_the_last_line(tmp_path: Path) -> None:
    path = tmp_path / "0.log"
    assert log_copy._last_stamp(str(path)) == ""
    path.write_text("2026-01-01T00:00:00.1Z stdout F a\n2026-01-01T00:00:01.5Z stdout F b\n")
    assert log_copy._last_stamp(str(path)) == "2026-01-01T00:00:01.5Z"
    path.rename(tmp_path / "0.log.1")
    assert log_copy._last_stamp(str(path)) == "2026-01-01T00:00:01.5Z"
    assert docker.time_of("1970-01-01T00:00:01.500000000Z") == 1.5


def test_an_invalid_runtime_is_rejected(tmp_path: Path) -> None:
    def made(**config: str) -> Any:
        usual: dict[str, Any] = {"pod_network": "host", "runtime_endpoint": "", "sandbox_image": ""}
        usual |= {"log_size_bytes_max": 1, "log_files_max": 1}
        return make({**usual, **config}, str(tmp_path), None, None)  # type: ignore[arg-type]

    with pytest.raises(ValueError, match="unknown runtime 'rkt'"):
        made(runtime="rkt")
    with pytest.raises(ValueError, match="needs runtime_endpoint"):
        made(runtime="cri")
    with pytest.raises(ValueError, match="unknown pod network 'cni'"):
        made(runtime="docker", runtime_endpoint="unix:///x", pod_network="cni")
