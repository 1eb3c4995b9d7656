"""What containers of the process runtime may do, and what those of one pod share."""

from __future__ import annotations

import asyncio
import ctypes
import json
import os
import uuid
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from patience import seconds

from capabilities import fixture_needs
from cluster.engine.interface.containers import (
    Container,
    ContainerSpec,
    Mount,
    PodSandbox,
    Resources,
    RuntimeFailure,
    Seccomp,
)
from cluster.engine.runtime import ProcessRuntime
from cluster.engine.system import capabilities, libseccomp, linux, seccomp
from cluster.kubelet.runtimes.reap import reap
from cluster.kubelet.volumes import mounting
from cluster.kubelet.volumes.manager import VolumeManager


class Box:
    """A runtime, and containers of one pod in it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.runtime = ProcessRuntime(str(folder))

    async def start(self, name: str, script: str, **changes: Any) -> ContainerSpec:
        sandbox = changes.pop("sandbox", PodSandbox("uid-1"))
        log = str(self.folder / "logs" / f"{uuid.uuid4().hex}.log")
        values = {"env": {"PATH": os.environ["PATH"]}, "log_path": log, "sandbox": sandbox}
        wanted = ContainerSpec(
            "uid-1", name, 0, uuid.uuid4().hex, ["bash", "-c", script], **values | changes
        )
        await self.runtime.run_pod(sandbox)
        await self.runtime.run(wanted)
        return wanted

    async def output(self, script: str, **changes: Any) -> list[str]:
        wanted = await self.start("main", script, **changes)
        assert await self.runtime.wait(wanted.container_id, 60)
        return self.log(wanted)

    def log(self, wanted: ContainerSpec) -> list[str]:
        lines = Path(wanted.log_path).read_text().splitlines()
        return [line.split(" ", 3)[3] for line in lines]

    async def first_line(self, wanted: ContainerSpec) -> str:
        while not (os.path.exists(wanted.log_path) and self.log(wanted)):
            await asyncio.sleep(0.01)
        return self.log(wanted)[0]

    def all(self) -> list[Container]:
        return self.runtime.containers("uid-1")


Test = Callable[[Box], Coroutine[Any, Any, None]]


@pytest.fixture
@fixture_needs("mounts")
def boxed(tmp_path: Path) -> Any:
    def run(test: Test) -> None:
        async def whole() -> None:
            box = Box(tmp_path / "node")
            await box.runtime.start(lambda _uid: None)
            assert box.runtime.isolation == "root"
            try:
                await asyncio.wait_for(test(box), seconds(120))
            finally:
                await box.runtime.stop()

        asyncio.run(whole())

    yield run
    reap(str(tmp_path / "node"))


CAPABILITIES = "grep -E '^Cap(Bnd|Eff)' /proc/self/status | cut -f2"


def mask(names: Any) -> str:
    return f"{sum(1 << capabilities.NAMES.index(name) for name in names):016x}"


def test_capabilities_are_added_to_and_dropped_from_the_defaults() -> None:
    def kept(add: Any = (), drop: Any = (), privileged: bool = False) -> frozenset[str]:
        return capabilities.kept(add, drop, privileged=privileged)

    assert kept() == capabilities.DEFAULT
    assert kept(["CAP_SYS_TIME"], ["kill"]) == capabilities.DEFAULT - {"KILL"} | {"SYS_TIME"}
    assert kept(["NET_BIND_SERVICE"], ["ALL"]) == {"NET_BIND_SERVICE"}
    assert kept(["ALL"], ["CHOWN"]) == set(capabilities.NAMES) - {"CHOWN"}
    assert kept(drop=["ALL"], privileged=True) == set(capabilities.NAMES)


@pytest.mark.needs("mounts")
def test_a_container_has_the_default_and_requested_capabilities(boxed: Any) -> None:
    async def test(box: Box) -> None:
        assert await box.output(CAPABILITIES) == [mask(capabilities.DEFAULT)] * 2
        few = await box.output(CAPABILITIES, add_capabilities=["KILL"], drop_capabilities=["ALL"])
        assert few == [mask(["KILL"])] * 2
        nobody = await box.output(CAPABILITIES, uid=65534, gid=65534)
        assert nobody == ["0" * 16, mask(capabilities.DEFAULT)]

    boxed(test)


@pytest.mark.needs("mounts")
def test_exec_has_no_more_privileges_than_the_container(boxed: Any) -> None:
    """Invariant: A command executed in a container has no more privileges than the container.

    Implemented in `executors.become`.
    """

    async def test(box: Box) -> None:
        wanted = await box.start("main", "sleep 1000", drop_capabilities=["ALL"])
        command = ["bash", "-c", CAPABILITIES]
        found = await box.runtime.exec(
            wanted.container_id, command, timeout_s=seconds(), output_bytes_max=1000
        )
        assert found.output.split() == [b"0" * 16] * 2

    boxed(test)


@pytest.mark.needs("mounts")
def test_the_default_seccomp_profile_blocks_calls_that_escape_the_container(boxed: Any) -> None:
    script = """
unshare -m true 2>/dev/null && echo unshared
unshare -m true 2>&1 | grep -o 'not permitted'
python3 -c 'import threading; threading.Thread(target=print, args=("thread",)).start()'
"""

    async def test(box: Box) -> None:
        able = {"add_capabilities": ["SYS_PTRACE"], "seccomp": Seccomp("RuntimeDefault")}
        assert await box.output(script, **able) == ["not permitted", "thread"]
        able = {"add_capabilities": ["SYS_ADMIN"], "seccomp": Seccomp("RuntimeDefault")}
        assert (await box.output(script, **able))[0] == "unshared"
        user = {"uid": 65534, "gid": 65534, "no_new_privileges": True}
        found = await box.output(script, seccomp=Seccomp("RuntimeDefault"), **user)
        assert found == ["not permitted", "thread"]
        modes = await box.output("grep Seccomp: /proc/self/status", seccomp=Seccomp())
        assert modes == ["Seccomp:\t0"]

    boxed(test)


@pytest.mark.needs("mounts")
def test_read_only_mounts_can_be_recursive(boxed: Any, tmp_path: Path) -> None:
    below = tmp_path / "volume/below"
    below.mkdir(parents=True)
    mounting.tmpfs(str(below), 65536)
    script = "touch /data/x || echo no; touch /data/below/x || echo no"

    async def test(box: Box) -> None:
        mount = Mount(str(below.parent), "/data", read_only=True)
        assert await box.output(f"({script}) 2>/dev/null", mounts=[mount]) == ["no"]
        whole = replace(mount, recursive="Enabled")
        assert await box.output(f"({script}) 2>/dev/null", mounts=[whole]) == ["no", "no"]

    try:
        boxed(test)
    finally:
        mounting.unmount(str(below))


OLD_CALLS = """
import ctypes, mmap, os
code = mmap.mmap(-1, 4096, prot=mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC)
def call(number):  # as programs of 32 bits do it: push rbx; mov eax, number; int 0x80; pop rbx; ret
    code.seek(0)
    code.write(bytes.fromhex("53b8") + number.to_bytes(4, "little") + bytes.fromhex("cd805bc3"))
    return ctypes.CFUNCTYPE(ctypes.c_int)(ctypes.addressof(ctypes.c_char.from_buffer(code)))()
print("getpid", call(20) == os.getpid(), "mount", call(21))
"""


@pytest.mark.needs("mounts", "x86-64")
def test_programs_of_32_bits_run_under_the_same_profile(boxed: Any) -> None:
    async def test(box: Box) -> None:
        found = await box.output(f"python3 -c '{OLD_CALLS}'", seccomp=Seccomp("RuntimeDefault"))
        assert found == ["getpid True mount -1"]

    boxed(test)


def test_the_filter_has_no_jump_beyond_its_end() -> None:
    for machine in ("x86_64", "aarch64"):
        program = seccomp.default_filter((), machine)
        for at, (operation, yes, no, operand) in enumerate(program):
            far = operand if operation == seccomp._JUMP else 0
            assert at + max(yes, no, far) + 1 <= len(program)
    with pytest.raises(seccomp.Unsupported, match="sparc"):
        seccomp.default_filter((), "sparc")


NO_FOLDERS = {
    "defaultAction": "SCMP_ACT_ALLOW",
    "architectures": ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"],
    "syscalls": [
        {"names": ["mkdir", "mkdirat", "no_such_call"], "action": "SCMP_ACT_ERRNO", "errnoRet": 28},
        {
            "names": ["personality"],
            "action": "SCMP_ACT_ERRNO",
            "args": [{"index": 0, "value": 8, "op": "SCMP_CMP_EQ"}],
        },
        {
            "names": ["chmod", "fchmodat", "fchmodat2"],
            "action": "SCMP_ACT_ERRNO",
            "excludes": {"caps": ["CAP_SYS_TIME"]},
        },
    ],
}


@pytest.mark.needs("mounts")
def test_a_localhost_profile_selects_the_allowed_system_calls(boxed: Any) -> None:
    script = """
mkdir /tmp/new 2>&1 | grep -o 'No space left'
setarch -R true 2>/dev/null && echo other personality
setarch linux32 true 2>/dev/null || echo not this one
touch /tmp/file; chmod 600 /tmp/file 2>/dev/null && echo changed
"""

    async def test(box: Box) -> None:
        profiles = box.folder / "seccomp" / "own"
        profiles.mkdir(parents=True)
        (profiles / "a.json").write_text(json.dumps(NO_FOLDERS))
        chosen = {"seccomp": Seccomp("Localhost", "own/a.json")}
        found = await box.output(script, **chosen)
        assert found == ["No space left", "other personality", "not this one"]
        found = await box.output(script, **chosen, add_capabilities=["SYS_TIME"])
        assert found[-1] == "changed"
        user = {"uid": 65534, "gid": 65534, "no_new_privileges": True}
        assert "No space left" in await box.output(script, **chosen, **user)
        assert await box.output("mkdir /tmp/x && echo made", **chosen, privileged=True) == ["made"]

    boxed(test)


@pytest.mark.needs("mounts")
def test_disallowed_calls_are_denied_and_unknown_calls_appear_unimplemented(
    boxed: Any,
) -> None:
    script = """python3 -c '
import ctypes, os
libc = ctypes.CDLL(None, use_errno=True)
for call in (LEFT_OUT, 999):
    libc.syscall(call, 0, 0, 0, 0)
    print(os.strerror(ctypes.get_errno()))
'"""
    left_out = libseccomp.number_of("sync")
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_syscall_resolve_num_arch.restype = ctypes.c_char_p
    found = (library.seccomp_syscall_resolve_num_arch(0, n) for n in range(440) if n != left_out)
    allowed = {"names": [name.decode() for name in found if name], "action": "SCMP_ACT_ALLOW"}
    profile = {"defaultAction": "SCMP_ACT_ERRNO", "syscalls": [allowed]}

    async def test(box: Box) -> None:
        (box.folder / "seccomp").mkdir()
        (box.folder / "seccomp" / "a.json").write_text(json.dumps(profile))
        told = await box.output(
            script.replace("LEFT_OUT", str(left_out)), seccomp=Seccomp("Localhost", "a.json")
        )
        assert told == ["Operation not permitted", "Function not implemented"]

    boxed(test)


def test_invalid_profiles_are_rejected_with_the_cause(boxed: Any) -> None:
    async def test(box: Box) -> None:
        folder = box.folder / "seccomp"
        folder.mkdir()
        rule = {"names": ["mkdir"], "action": "SCMP_ACT_ERRNO"}
        wrong = {
            "gone.json": (None, r'cannot load seccomp profile ".*/seccomp/gone.json": .*No such'),
            "text.json": ("{", "decoding seccomp profile failed"),
            "list.json": ("[]", "decoding seccomp profile failed"),
            "action.json": ({"defaultAction": "ALLOW"}, "ALLOW is not a valid action"),
            "arch.json": (NO_FOLDERS | {"architectures": ["SCMP_ARCH_Z80"]}, "not a valid arch"),
            "args.json": (
                NO_FOLDERS | {"syscalls": [rule | {"args": [{"index": 9}]}]},
                "decoding seccomp profile failed",
            ),
        }
        for name, (content, why) in wrong.items():
            if content is not None:
                text = content if isinstance(content, str) else json.dumps(content)
                (folder / name).write_text(text)
            with pytest.raises(RuntimeFailure, match=why) as failure:
                await box.start("main", "true", seccomp=Seccomp("Localhost", name))
            assert failure.value.reason == "CreateContainerError"

    boxed(test)


@pytest.mark.needs("mounts")
def test_a_sysctl_that_cannot_be_set_is_rejected(boxed: Any) -> None:
    async def test(box: Box) -> None:
        net = PodSandbox("uid-1", sysctls={"net.ipv4.tcp_syncookies": "1"})
        with pytest.raises(RuntimeFailure, match="cannot be set for a pod"):
            await box.start("main", "true", sandbox=net)

    boxed(test)


@pytest.mark.needs("mounts")
def test_groups_apply_to_root_and_the_oom_score_is_set(boxed: Any) -> None:
    async def test(box: Box) -> None:
        script = "id -G; cat /proc/self/oom_score_adj"
        found = await box.output(script, groups=[1234, 77], resources=Resources(oom_score_adj=900))
        assert found == ["0 77 1234", "900"]

    boxed(test)


IPC = "readlink /proc/self/ns/ipc; sleep 1000"


@pytest.mark.needs("mounts")
def test_containers_of_a_pod_share_ipc_and_sysctls(boxed: Any) -> None:
    async def test(box: Box) -> None:
        sandbox = PodSandbox("uid-1", sysctls={"kernel.shm_rmid_forced": "1"})
        one = await box.start("one", IPC, sandbox=sandbox)
        mine = await box.first_line(one)
        two = await box.start("two", IPC, sandbox=sandbox)
        assert await box.first_line(two) == mine
        assert mine != os.readlink("/proc/self/ns/ipc")
        value = await box.output("cat /proc/sys/kernel/shm_rmid_forced", sandbox=sandbox)
        assert value == ["1"]
        host = await box.start("host", IPC, sandbox=PodSandbox("uid-1", host_ipc=True))
        assert await box.first_line(host) == os.readlink("/proc/self/ns/ipc")

    boxed(test)


@pytest.mark.needs("mounts")
def test_containers_of_a_pod_share_dev_shm_for_as_long_as_the_pod_lives(boxed: Any) -> None:
    async def test(box: Box) -> None:
        one = await box.start("one", "echo hello > /dev/shm/a; stat -c %a /dev/shm; sleep 1000")
        assert await box.first_line(one) == "1777"
        two = await box.start("two", "cat /dev/shm/a; sleep 1000")
        assert await box.first_line(two) == "hello"
        for each in (one, two):
            await box.runtime.end(each.container_id, 0)
        again = ProcessRuntime(str(box.folder))  # the next kubelet
        await again.start(lambda _uid: None)
        box.runtime, before = again, box.runtime
        assert await box.output("cat /dev/shm/a; df -m /dev/shm | tail -1 | wc -w") == [
            "hello",
            "6",
        ]
        await before.stop()
        await box.runtime.remove_pod("uid-1")
        await VolumeManager(str(box.folder), {}).tear_down("uid-1")
        assert "uid-1" not in Path("/proc/self/mountinfo").read_text()
        host = PodSandbox("uid-1", host_ipc=True)
        found = await box.output("stat -c %d /dev/shm", sandbox=host)
        assert found == [str(os.stat("/dev/shm").st_dev)]

    boxed(test)


@pytest.fixture
def shared_folder(tmp_path: Path) -> Iterator[Path]:
    """Yield a directory on a shared mount, as the root of most hosts is."""
    folder = tmp_path / "shared"
    folder.mkdir()
    linux.mount(str(folder), str(folder), flags=linux.MS_BIND)
    linux.mount("", str(folder), flags=1 << 20)  # MS_SHARED
    yield folder
    for point in mounting.below(str(folder)):
        linux.unmount(point, linux.MNT_DETACH)


def volume(folder: Path, kind: str) -> Mount:
    return Mount(str(folder), "/shared", propagation=kind)


LATER = "until test -e /shared/later/file; do sleep 0.02; done; echo seen; sleep 1000"


@pytest.mark.needs("mounts")
def test_later_host_mounts_propagate_to_a_container_on_request(
    boxed: Any, shared_folder: Path
) -> None:
    async def test(box: Box) -> None:
        (shared_folder / "later").mkdir()
        apart = await box.start("apart", "sleep 1000", mounts=[volume(shared_folder, "None")])
        wanted = [volume(shared_folder, "HostToContainer")]
        sees = await box.start("sees", LATER, mounts=wanted)
        linux.mount("tmpfs", str(shared_folder / "later"), "tmpfs")
        (shared_folder / "later" / "file").touch()
        assert await box.first_line(sees) == "seen"
        options: Any = {"timeout_s": 60, "output_bytes_max": 1000}
        look = ["ls", "/shared/later"]
        assert (await box.runtime.exec(apart.container_id, look, **options)).output == b""
        inside = ["sh", "-c", "mkdir /shared/own && mount -t tmpfs none /shared/own && echo made"]
        privileged = await box.start("makes", "sleep 1000", mounts=wanted, privileged=True)
        assert (
            b"made" in (await box.runtime.exec(privileged.container_id, inside, **options)).output
        )
        assert not os.path.ismount(shared_folder / "own")

    boxed(test)


@pytest.mark.needs("mounts")
def test_the_node_sees_what_a_privileged_container_mounts_and_keeps_it(
    boxed: Any, shared_folder: Path
) -> None:
    async def test(box: Box) -> None:
        script = "mkdir /shared/own; mount -t tmpfs none /shared/own; touch /shared/own/file"
        mounts = [volume(shared_folder, "Bidirectional")]
        await box.output(script, mounts=mounts, privileged=True)
        assert (shared_folder / "own" / "file").exists()
        before = Path("/proc/self/mountinfo").read_text()
        assert "merged" not in before  # No other mount of the container has propagated.

    boxed(test)


@pytest.mark.needs("mounts")
def test_propagation_from_an_unshared_mount_is_rejected(boxed: Any, shared_folder: Path) -> None:
    async def test(box: Box) -> None:
        linux.mount("", str(shared_folder), flags=linux.MS_PRIVATE)
        for kind, wanted in {
            "HostToContainer": "shared or slave",
            "Bidirectional": "shared",
        }.items():
            with pytest.raises(RuntimeFailure, match=f"but it is not a {wanted} mount"):
                await box.start(kind.lower(), "true", mounts=[volume(shared_folder, kind)])

    boxed(test)


@pytest.mark.needs("mounts")
def test_a_host_pid_pod_sees_host_processes(boxed: Any) -> None:
    async def test(box: Box) -> None:
        host = PodSandbox("uid-1", host_pid=True)
        assert await box.output(f"test -d /proc/{os.getpid()} && echo seen", sandbox=host) == [
            "seen"
        ]
        wanted = await box.start("rest", "sleep 1000 & echo $!; wait", sandbox=host)
        child = int(await box.first_line(wanted))
        assert Path(f"/proc/{child}").exists()
        await box.runtime.end(wanted.container_id, 0)
        while Path(f"/proc/{child}").exists():
            await asyncio.sleep(0.01)

    boxed(test)


def seen(pattern: str) -> str:
    """A command that looks for the command line of another process."""
    return f"grep -aqs '{pattern}' /proc/[0-9]*/cmdline"


@pytest.mark.needs("mounts")
def test_containers_that_share_processes_see_one_another_and_outlive_each_other(boxed: Any) -> None:
    async def test(box: Box) -> None:
        shared = PodSandbox("uid-1", share_processes=True)
        one = await box.start("one", "exec sleep 12345", sandbox=shared)
        looks = f"until {seen('1234[5]')}; do sleep 0.05; done; echo; exec sleep 23456"
        two = await box.start("two", looks, sandbox=shared)
        await box.first_line(two)
        assert sorted(each.name for each in box.all()) == ["one", "two"]
        await box.runtime.end(one.container_id, 0)
        assert [each.running for each in box.all()] == [False, True]
        three = await box.start("three", f"{seen('2345[6]')} && echo; sleep 1000", sandbox=shared)
        await box.first_line(three)
        for each in (two, three):
            await box.runtime.end(each.container_id, 0)
        await box.runtime.remove_pod("uid-1")
        assert not list((box.folder / "pods" / "uid-1" / "containers").glob("*/*"))

    boxed(test)
