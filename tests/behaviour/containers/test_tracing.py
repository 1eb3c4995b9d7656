"""Emulated users, owners and paths behave like real ones, which the host "privileged" has."""

from __future__ import annotations

import io
import json
import os
import shutil
import socket
import struct
import subprocess
import sys
import tarfile
import uuid
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from random_cases import cases
from root_images import from_root
from unprivileged_runtime import HOST_ADDRESS, Node, equal, run

from actors import state_files
from cluster.engine.images.store import ImageStore
from cluster.engine.interface.containers import Container, Mount, PodSandbox, RuntimeFailure
from cluster.engine.system import linux, seccomp
from cluster.machinery.image_names import parse
from cluster.machinery.node_commands import Spec, Transfer
from cluster.translation import seccomp_filter
from cluster.translation.addresses import NodeMap
from cluster.translation.pod import MAP_FILE

pytestmark = pytest.mark.needs("other-user", "busybox", "x86-64")
IMAGE, PYTHON = "users:1", os.path.realpath(sys.executable)
SYSTEM = [Mount(each, each, read_only=True) for each in {"/usr", "/lib", "/lib64", sys.base_prefix}]


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> str:
    root = tmp_path_factory.mktemp("root")
    script = """
    mkdir bin etc tmp home; chmod 755 . *; chmod 1777 tmp; chown 999:998 home
    printf 'root:x:0:0::/:/bin/sh\napp:x:999:998::/home:/bin/sh\n' > etc/passwd
    cp /usr/bin/id bin/sudo; chmod 4755 bin/sudo; ln -s /usr/bin/sh bin/sh
    for name in a b c d e f g; do head -c 100000 /dev/zero > etc/$name; done
    """
    subprocess.run(["sh", "-ec", script], cwd=root, check=True, umask=0o022)
    images = ImageStore(str(tmp_path_factory.mktemp("store")))
    from_root(images, str(root), "amd64", parse(IMAGE))
    return images.folder


@pytest.fixture
def home(tmp_path: Path, store: str) -> Path:
    shutil.copytree(store, tmp_path / "images")
    (tmp_path / "volume/sub").mkdir(parents=True)
    return tmp_path


async def run_python(node: Node, code: str, **changes: Any) -> None:
    container = await node.start(
        IMAGE, PYTHON, "-S", "-c", PRELUDE + code, **{"mounts": SYSTEM} | changes
    )
    assert await node.exit_code(container) == 0, node.log(container)


PRELUDE = """
import errno, os, socket, struct
def fails(function, *arguments):
    try:
        function(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
def owner(path):
    status = os.stat(path)
    return f"{status.st_uid}:{status.st_gid}:{status.st_mode & 0o7777:o}"
def write(path, text="", mode=0o644):
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode)
    os.write(file, text.encode())
    os.close(file)
def send_to_a_unix_path():
    for size in range(14, 30):  # Some of these addresses are as long as an IP address.
        path = "/tmp/".ljust(size - 2, "s")
        server = socket.create_server(path, family=socket.AF_UNIX)
        client = socket.socket(fileno=os.dup(socket.socket(socket.AF_UNIX).detach()))
        client.connect(path)
        assert server.accept() and client.getpeername() == path
    import ctypes, signal
    libc, client = ctypes.CDLL(None, use_errno=True), socket.socket(socket.AF_UNIX)
    for size in (1, 128):
        address = struct.pack("H126s", socket.AF_UNIX, b"/tmp/sssssssss")
        assert libc.connect(client.fileno(), address, size) == -1
        assert ctypes.get_errno() == errno.EINVAL
    # Python would report an interrupted connect as a success.
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.001, 0.001)
    for _ in range(300):
        assert fails(client.connect, "/tmp/missing1") == "ENOENT"
    signal.setitimer(signal.ITIMER_REAL, 0)
    receiver, sender = (socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in "ab")
    receiver.bind("/tmp/notify")
    assert sender.sendmsg([b"a", b"b"], [], 0, "/tmp/notify") == 2 and receiver.recv(9) == b"ab"
"""
OWNERS = """
assert (owner("/home"), owner("/bin/sudo")) == ("999:998:755", "0:0:4755")
write("/tmp/roots", mode=0); write("/tmp/roots"); write("/tmp/given", mode=0o4755)
os.chown("/tmp/given", 999, 5); os.mkdir("/tmp/team"); os.chown("/tmp/team", -1, 7)
os.chmod("/tmp/team", 0o2775); os.rename("/tmp/given", "/tmp/moved")
assert (owner("/tmp/roots"), owner("/tmp/moved")) == ("0:0:0", "999:5:755")
assert not [name for name in os.listxattr("/tmp/moved") if name.startswith("user.")]
os.setgroups([7]); os.setgid(998); os.setuid(999)
for change in (write, os.mkdir, lambda path: os.symlink("a", path)):
    assert fails(change, "/etc/new") == "EACCES"
assert fails(write, "/etc/a") == fails(os.unlink, "/etc/a") == "EACCES"
assert fails(os.unlink, "/tmp/roots") == fails(os.chmod, "/etc/a", 0o777) == "EPERM"
assert fails(os.chown, "/tmp/moved", 0, 0) == "EPERM" and not os.access("/etc", os.W_OK)
os.mkdir("/tmp/team/mine"); write("/home/mine", mode=0o444); write("/dev/null")
assert (owner("/tmp/team/mine"), owner("/home/mine")) == ("999:7:2755", "999:998:444")
assert fails(write, "/home/mine") == "EACCES"
assert os.system("test $(/bin/sudo -u):$(/bin/sudo -ur) = 0:999") == 0
"""
PEER_SERVER = """
os.umask(0); os.setuid(5)
server = socket.create_server("/tmp/socket", family=socket.AF_UNIX)
print("listening", flush=True)
while client := server.accept()[0]:
    client.send(b"%d:%d" % struct.unpack("4xII", client.getsockopt(1, socket.SO_PEERCRED, 12)))
"""
PEER_CLIENT = "import _socket; s = _socket.socket(1); s.connect('/tmp/socket'); print(s.recv(99))"


async def use_owners(node: Node) -> None:
    await run_python(node, OWNERS)
    for forbids, uid in ((False, "0"), (True, "999")):
        changes = {"uid": 999, "mounts": SYSTEM, "no_new_privileges": forbids}
        equal(await node.output(IMAGE, "/bin/sudo -u", **changes), [uid])
    server = await node.start(IMAGE, PYTHON, "-Sc", PRELUDE + PEER_SERVER, mounts=SYSTEM)
    await node.logged(server, "listening")
    client = f'{PYTHON} -Sc "{PEER_CLIENT}"'
    script = f"{client}; setpriv --reuid=999 --regid=998 --clear-groups {client}"
    equal(await node.exec(server, script), (0, "b'0:0'\nb'999:998'"))


PATHS = """
os.symlink("/../../etc", "/tmp/up"); os.symlink("loop", "/tmp/loop"); os.symlink("/mnt", "/tmp/out")
assert os.path.samefile("/tmp/up/../home", "/home") and fails(os.stat, "/tmp/loop") == "ELOOP"
assert fails(os.lstat, "/tmp/out/") == fails(os.stat, "/missing/../etc") == "ENOENT"
assert fails(os.stat, "/etc/a/") == fails(os.rmdir, "/tmp/up/") == "ENOTDIR"
for path in ("/v/sub", "/twice"):
    os.chdir(path)
    assert os.getcwd() == os.readlink("/proc/self/cwd") == path
assert os.path.samefile("..", "/") and os.path.samefile("/proc/self/root/etc", "/etc")
assert fails(os.rename, "/etc/a", "/v/a") == "EXDEV" and fails(os.rmdir, "/twice") == "EBUSY"
assert fails(os.mkdir, "/usr/bin") == "EEXIST" and fails(os.utime, "/usr/bin") == "EROFS"
write("/tmp/inner", "#!/usr/bin/echo one two\\n", 0o755); write("/tmp/outer", "#!/tmp/inner", 0o755)
assert os.system("test \\"$(/tmp/outer a)\\" = 'one two /tmp/inner /tmp/outer a'") == 0
assert os.system("test $(/tmp/outer $(seq 9000) | wc -w) = 9004") == 0
assert os.system("cp /usr/bin/readlink /; test $(/readlink /proc/self/exe) = /readlink") == 0
assert os.system("test $(cat /proc/self/comm) = cat") == 0
if not os.fork():
    import ctypes  # Python from conda has no os.memfd_create.
    program = ctypes.CDLL(None).memfd_create(b"true", 1)
    os.write(program, open("/usr/bin/true", "rb").read())
    os.execve(program, ["true"], {})
assert os.wait()[1] == 0
os.mkdir(directory := "/tmp/" + "d" * 90)
server = socket.create_server(directory + "/socket", family=socket.AF_UNIX)
socket.socket(socket.AF_UNIX).connect(server.getsockname())
assert server.getsockname() == directory + "/socket"
send_to_a_unix_path()
import ctypes
vector = dict(struct.iter_unpack("QQ", open("/proc/self/auxv", "rb").read()))
assert ctypes.string_at(vector[31]).decode() == os.readlink("/proc/self/exe")  # AT_EXECFN
assert fails(write, "/read-only/new") == fails(os.mkdir, "/read-only/new") == "EROFS"
write("/v/new")
for flags in (os.O_RDONLY, os.O_PATH | os.O_DIRECTORY):
    mounts = [os.dup(os.open(path, flags)) for path in ("/read-only", "/v")]
    for mount, expected in zip(mounts, ("EROFS", None)):
        assert fails(lambda: os.open("new", os.O_CREAT | os.O_WRONLY, dir_fd=mount)) == expected
        os.fchdir(mount)
        assert fails(write, "new") == fails(os.utime, os.open("new", os.O_RDONLY)) == expected
assert os.system("cd /read-only; (cd /v; touch new) && ! touch new 2>/dev/null") == 0
os.unlink("/v/new")

for name in "abcdefg":
    status = os.stat(f"/etc/{name}")
    assert (status.st_size, status.st_nlink, owner(f"/etc/{name}")) == (100000, 1, "0:0:644"), name
    assert status.st_mtime > 1
write("/etc/a"); os.truncate("/etc/b", 1); os.chown("/etc/c", 1, 1); os.link("/etc/d", "/etc/link")
write("/etc/link"); os.chmod(e := os.open("/etc/e", os.O_RDONLY), 0o600); os.chown(e, 2, 2)
os.utime(os.open("/etc/f", os.O_RDONLY), (1, 1)); write(f"/dev/fd/{os.open('/etc/g', os.O_RDONLY)}")
assert (owner("/etc/e"), os.stat("/etc/d").st_size, os.stat("/etc/f").st_mtime) == ("2:2:600", 0, 1)
os.chroot("/etc"); os.chdir("/..")
assert os.getcwd() == "/" and os.path.exists("/passwd")
"""


async def use_paths(node: Node) -> None:
    volumes = [Mount(f"{node.home}/volume", "/v"), Mount(f"{node.home}/volume/sub", "/twice")]
    volumes.append(Mount(f"{node.home}/volume", "/read-only", read_only=True))
    for _ in range(2):  # The second container must not see the changes of the first.
        await run_python(node, PATHS, mounts=[*SYSTEM, *volumes])
    if node.host == "restricted":
        await node.start(IMAGE, "sleep", "1000", mounts=SYSTEM)
        assert next(node.home.glob("images/layers/*/fs-single/etc/a")).stat().st_nlink > 1


async def use_owners_and_paths(node: Node) -> None:
    await use_owners(node)
    await use_paths(node)


@pytest.mark.parametrize(
    "host",
    [
        "privileged",
        "single",
        "restricted",
        *(pytest.param(each, marks=pytest.mark.more) for each in ("user", "no-overlay", "root")),
    ],
)
def test_owners_peer_credentials_and_paths_are_those_of_linux(home: Path, host: str) -> None:
    run(host, use_owners_and_paths, home)


REARRANGEMENTS = """
def read(path):
    return fails(os.stat, path) or open(path).read()
for name in "ab":
    os.mkdir(f"/tmp/{name}"); write(f"/tmp/{name}/file", name)
os.chdir("/tmp"); os.symlink("/tmp/b", "to-b")
steps = [
    (lambda: None, "ENOENT"),
    (lambda: os.symlink("/tmp/a", "x"), "a"),
    (lambda: os.unlink("x"), "ENOENT"),
    (lambda: os.link("to-b", "x", follow_symlinks=False), "b"),
    (lambda: os.rename("x", "moved"), "ENOENT"),
    (lambda: os.symlink("/tmp/a", "new"), "ENOENT"),
    (lambda: os.rename("new", "x"), "a"),
    (lambda: os.rename("moved", "x"), "b"),
    (lambda: (write("plain"), os.rename("plain", "x")), "ENOTDIR"),
    (lambda: (os.unlink("x"), os.mkdir("d"), os.symlink("/tmp/a/file", "d/file")), "ENOENT"),
    (lambda: os.rename("d", "x"), "a"),
]
for number, (change, expected) in enumerate(steps):
    change()
    assert read("/tmp/x/file") == read("x/file") == expected, number
os.mkdir("gone"); assert read("gone/../a/file") == "a"
os.rmdir("gone"); assert read("gone/../a/file") == "ENOENT"
assert read("/etc/passwd").startswith("root:")
os.chroot("/tmp/a"); assert (read("/etc/passwd"), read("/file")) == ("ENOENT", "a")
"""
REPORTER = """
def describe(path):
    if error := fails(os.stat, path):
        return error
    # GNU stat asks statx only for these fields, and the kernel may then omit the ctime.
    assert os.system(f"test $(/usr/bin/stat -Lc %u:%g:%a {path}) = {owner(path)}") == 0
    return owner(path)
os.mkfifo("/tmp/requests")
print("ready", flush=True)
while True:
    for line in open("/tmp/requests"):
        print(line.strip(), describe(line.split()[1]), flush=True)
"""


async def report(node: Node, reporter: Container, script: str, path: str, expected: str) -> None:
    """Run a script as an exec command, and check what the container's own process then sees."""
    request = f"{uuid.uuid4()} {path}"
    equal(await node.exec(reporter, f"{script}; echo {request} >/tmp/requests"), (0, ""))
    await node.logged(reporter, request)
    equal(node.log(reporter)[-1], f"{request} {expected}")


async def change_resolved_paths(node: Node) -> None:
    await run_python(node, REARRANGEMENTS)
    mounts = [*SYSTEM, Mount(f"{node.home}/volume", "/v")]
    reporter = await node.start(IMAGE, PYTHON, "-Sc", PRELUDE + REPORTER, mounts=mounts)
    await node.logged(reporter, "ready")

    check = partial(report, node, reporter)
    # Each exec command has a tracer of its own.
    await check("true", "/tmp/link", "ENOENT")
    await check("ln -s /home /tmp/link", "/tmp/link", "999:998:755")
    await check("rm /tmp/link; mkdir -m 750 /tmp/link", "/tmp/link", "0:0:750")
    # The tracer remembers only the owners of files that have not changed for two seconds.
    await check("sleep 2.1", "/tmp/link", "0:0:750")
    await check("chown 5:6 /tmp/link", "/tmp/link", "5:6:750")
    # No tracer sees the changes that the node makes to a volume.
    await check("ln -s /v/link /tmp/through", "/tmp/through", "ENOENT")
    await check("true", "/v/link", "ENOENT")
    (node.home / "volume/link").symlink_to("/home")
    for path in ("/v/link", "/tmp/through"):
        await check("true", path, "999:998:755")


@pytest.mark.parametrize("host", ["privileged", "single", "restricted"])
def test_a_path_that_was_used_before_follows_every_change(home: Path, host: str) -> None:
    run(host, change_resolved_paths, home)


RANDOM_CHANGES = """
import ctypes, itertools, random, sys
generator, numbers = random.Random(int(sys.argv[1])), itertools.count()
exchange = ctypes.CDLL(None, use_errno=True).renameat2
os.mkdir("/tmp/work"); os.chdir("/tmp/work")
paths = ["/tmp/work", "/v/sub", "/home", "/bin/sudo", "/etc/a", "/etc/b"]
def name(path):
    return path.rpartition("/")[2]
def old():
    path = generator.choice(paths[-12:] + paths[:6])
    return generator.choice([path + each for each in ("", "", "/", "/.", "/..")] + [name(path)])
def movable():
    return generator.choice(paths[3:])  # overlayfs cannot rename a directory of the image.
def new():
    # Each name is used once, so that no earlier mark can hide a missing one.
    paths.append(os.path.join(generator.choice([old(), "/tmp/work", ""]), f"n{next(numbers)}"))
    return paths[-1]
def is_own(path):
    return os.path.realpath(path) not in ("/", "/v", "/tmp", "/etc", "/bin")
def change_owner():
    path, owner = old(), generator.choice([(0, 0), (5, 0), (0, 6)])
    if is_own(path):
        os.chown(path, *owner)
def change_mode():
    path, mode = old(), generator.choice([0o755, 0o2755, 0o4711, 0o555])
    if is_own(path):
        os.chmod(path, mode)
def enter_by_descriptor():
    os.fchdir(directory := os.open(old(), os.O_DIRECTORY)); os.close(directory)
def link():
    source, target = movable(), new()
    if not os.path.isdir(source) and generator.random() < float(sys.argv[2]):
        os.link(source, target, follow_symlinks=False)
changes = [
    change_owner, change_mode, enter_by_descriptor, link, lambda: os.chdir(old()),
    lambda: write(new()), lambda: os.mkdir(new(), 0o755), lambda: os.symlink(old(), new()),
    lambda: os.rename(movable(), new()), lambda: os.unlink(movable()),
    lambda: exchange(-100, movable().encode(), -100, movable().encode(), 2),
]
def describe(path):
    return fails(os.stat, path) or owner(path)
for step in range(150):
    fails(generator.choice(changes))
    # A path may be missing at first, and lead somewhere later.
    examined = [*paths[-12:], *paths[:6], *(f"{old()}/{name(old())}" for _ in "abcd")]
    print(step, *(f"{path}={describe(path)}" for path in examined))
"""


async def change_randomly(node: Node) -> None:
    for seed in (node.home / "seeds").read_text().split():
        volume = Path(node.data_dir, f"volume-{seed}")
        (volume / "sub").mkdir(parents=True)
        mounts = [*SYSTEM, Mount(str(volume), "/v")]
        # After a hard link, one change of an owner can mark all names.
        link_share = str(int(seed) % 2)
        command = PYTHON, "-Sc", PRELUDE + RANDOM_CHANGES, seed, link_share
        container = await node.start(IMAGE, *command, mounts=mounts)
        assert await node.exit_code(container) == 0, node.log(container)[-20:]
        (node.home / f"log-{seed}").write_text("\n".join(node.log(container)))


def test_after_random_changes_each_path_has_the_owner_that_linux_reports(
    store: str, tmp_path: Path
) -> None:
    seeds = [str(generator.randrange(1 << 30)) for generator in cases(4)]
    logs = {}
    for host in ("privileged", "single", "restricted"):
        home = tmp_path / host
        shutil.copytree(store, home / "images")
        (home / "seeds").write_text(" ".join(seeds))
        run(host, change_randomly, home)
        logs[host] = [(home / f"log-{seed}").read_text().splitlines() for seed in seeds]
    for host in ("single", "restricted"):
        for seed, log, expected in zip(seeds, logs[host], logs["privileged"], strict=True):
            for line, expected_line in zip(log, expected, strict=True):
                assert line.split() == expected_line.split(), (host, seed)


WORKING_DIRECTORIES = """
import threading
volume = os.open("/v", os.O_DIRECTORY)
for enter in (os.chdir, os.fchdir):
    os.chdir("/tmp")
    assert fails(os.stat, "sub") == "ENOENT"
    sibling = threading.Thread(target=enter, args=["/v" if enter is os.chdir else volume])
    sibling.start(); sibling.join()
    assert owner("sub") == "7:8:750", enter
"""
RENAME_WITH_32_BITS = """
if not os.fork():
    fails(os.execv, "/v/rename", ["rename"])
    os._exit(os.rename("/bin/sudo", "/bin/moved") or 0)  # This kernel has no 32-bit programs.
assert os.wait()[1] == 0 and owner("/bin/moved") == "0:0:4755"
"""


RARE_CHANGES = {
    "an exchange with a link": """
import ctypes
write("/tmp/file"); os.mkdir("/tmp/directory"); os.symlink("/v", "/tmp/link")
assert fails(os.stat, "/tmp/directory/sub") == "ENOENT"
for old, new in ((b"/tmp/file", b"/tmp/directory"), (b"/tmp/directory", b"/tmp/link")):
    assert ctypes.CDLL(None).renameat2(-100, old, -100, new, 2) == 0
assert owner("/tmp/directory/sub") == "7:8:750"
""",
    "a link that becomes a directory": """
os.symlink("/tmp/a/b", "/l"); os.makedirs("/tmp/a/b"); os.symlink("/l/../v", "/k")
assert fails(os.stat, "/l/../v/sub") == fails(os.stat, "/k/sub") == "ENOENT"
os.unlink("/l"); os.mkdir("/l")
assert owner("/l/../v/sub") == owner("/k/sub") == "7:8:750"
""",
    "a name that was removed": """
write("/tmp/first"); os.link("/tmp/first", "/tmp/second"); file = os.open("/tmp/second", 0)
os.unlink("/tmp/second"); os.fchown(file, 5, 6)
assert owner("/tmp/first") == "5:6:644"
""",
}


async def change_files_from_another_container(node: Node) -> None:
    sandbox = PodSandbox(str(uuid.uuid4()), share_processes=True)
    await node.runtime.run_pod(sandbox)
    for pod in ({"pod_uid": str(uuid.uuid4())}, {"pod_uid": sandbox.uid, "sandbox": sandbox}):
        command = PYTHON, "-Sc", PRELUDE + REPORTER
        reporter = await node.start(IMAGE, *command, mounts=SYSTEM, **pod)
        await node.logged(reporter, "ready")
        target = {} if "sandbox" in pod else {"target_id": reporter.container_id}
        script = """
        for root in /proc/[0-9]*/root; do [ ! -p $root/tmp/requests ] || cd $root; done
        mkdir -m 750 tmp/given; chown 5:6 tmp/given; echo changed; sleep 1000
        """
        other = await node.start(
            IMAGE, "sh", "-ec", script, mounts=SYSTEM, name="b", **pod | target
        )
        await node.logged(other, "changed")
        await report(node, reporter, "true", "/tmp/given", "5:6:750")


@pytest.mark.parametrize("host", ["privileged", "single"])
def test_owners_show_that_another_container_of_the_pod_has_set(home: Path, host: str) -> None:
    run(host, change_files_from_another_container, home)


def renaming_program(old: bytes, new: bytes) -> bytes:
    """Assemble a 32-bit program that renames a file, and exits with the call's result."""
    base, code_at, paths_at = 0x8048000, 84, 110
    old_at = base + paths_at
    code = struct.pack("<BIBIBI", 0xB8, 38, 0xBB, old_at, 0xB9, old_at + len(old) + 1)
    code += bytes.fromhex("cd80 89c3 b801000000 cd80")
    body = code + old + b"\0" + new + b"\0"
    size = code_at + len(body)
    fields = 2, 3, 1, base + code_at, 52, 0, 0, 52, 32, 1, 0, 0, 0
    header = struct.pack("<16sHHIIIIIHHHHHH", b"\x7fELF\1\1\1", *fields)
    return header + struct.pack("<8I", 1, 0, base, base, size, size, 5, 4096) + body


async def copy_links_in(node: Node, container: Container, links: dict[str, str]) -> None:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, target in links.items():
            member = tarfile.TarInfo(name)
            member.type, member.linkname = tarfile.SYMTYPE, target
            tar.addfile(member)
    spec = Spec(transfer=Transfer("unpack", "/tmp"), has_stdin=True)
    command = await node.runtime.supervise(container.container_id, spec, "test", (0, 0))
    await command.stdin.write(archive.getvalue())
    command.stdin.close()
    equal(await command.wait(), 0)
    await command.close()


async def change_files_in_other_ways(node: Node) -> None:
    volume = node.home / "volume"
    (volume / "rename").write_bytes(renaming_program(b"/bin/sudo", b"/bin/moved"))
    (volume / "rename").chmod(0o755)
    mounts = [*SYSTEM, Mount(str(volume), "/v"), Mount(str(volume / "sub"), "/tmp/point")]
    reporter = await node.start(IMAGE, PYTHON, "-Sc", PRELUDE + REPORTER, mounts=mounts)
    await node.logged(reporter, "ready")
    await report(node, reporter, "true", "/tmp/copied/sub", "ENOENT")
    script = "chown 7:8 /v/sub; chmod 750 /v/sub"
    await node.output(IMAGE, script, mounts=[*SYSTEM, Mount(str(volume), "/v")])
    await report(node, reporter, "true", "/tmp/point", "7:8:750")
    await report(node, reporter, "mkdir /tmp/d; ln -s /v /tmp/d/link", "/tmp/e/link/sub", "ENOENT")
    await report(node, reporter, "mv /tmp/d /tmp/e", "/tmp/e/link/sub", "7:8:750")
    await report(node, reporter, "true", "/tmp/later/sub", "ENOENT")
    await report(node, reporter, "ln -s /v /tmp/later", "/tmp/later/sub", "7:8:750")
    await copy_links_in(node, reporter, {"copied": "/v", "other": "/home"})
    await report(node, reporter, "true", "/tmp/copied/sub", "7:8:750")
    await report(node, reporter, "true", "/tmp/other", "999:998:755")
    script = "touch /tmp/one; chmod 644 /tmp/one; ln /tmp/one /tmp/two; chown 3 /tmp/two"
    if node.host == "single":
        # Each marked name costs a lookup of its owner.
        tables = Path(node.data_dir).rglob("owner.marks")
        assert 0 < max(table.read_bytes().count(1) for table in tables) < 100
    await report(node, reporter, script, "/tmp/one", "3:0:644")
    await node.runtime.remove_pod(reporter.pod_uid)
    for code in (WORKING_DIRECTORIES, *RARE_CHANGES.values()):
        await run_python(node, code, mounts=[*SYSTEM, Mount(str(volume), "/v")])
    if node.host != "restricted":  # Without namespaces, 32-bit programs are killed.
        await run_python(node, RENAME_WITH_32_BITS, mounts=mounts)


@pytest.mark.parametrize("host", ["privileged", "single", "restricted"])
def test_owners_show_however_a_file_got_its_name(home: Path, host: str) -> None:
    run(host, change_files_in_other_ways, home)


CHROOT = """
os.makedirs("/tmp/jail/home"); os.chown("/tmp/jail/home", 5, 6); os.chmod("/tmp/jail/home", 0o700)
if not os.fork():
    os.chroot("/tmp/jail"); os.chdir("/")
    os.symlink("/home", "/link")
    owners = {owner(path) for path in ("/home", "/link", "link/", "/../link/.", "/home/../link")}
    os._exit(owners != {"5:6:700"} or fails(os.stat, "/bin/sudo") != "ENOENT")
assert os.wait()[1] == 0 and owner("/home") == "999:998:755"
"""


async def change_root(node: Node) -> None:
    await run_python(node, CHROOT)


@pytest.mark.parametrize("host", ["privileged", "single", "restricted"])
def test_a_process_with_another_root_sees_the_owners_there(home: Path, host: str) -> None:
    run(host, change_root, home)


BLOCKED_OPEN = """
os.mkfifo("/tmp/pipe")
if not (child := os.fork()):
    os._exit(open("/tmp/pipe").read() != "999:998:755")
while open(f"/proc/{child}/stat").read().split()[2] != "S":
    pass
write("/tmp/pipe", owner("/home"))
assert os.wait()[1] == 0
"""


async def block_one_process(node: Node) -> None:
    await run_python(node, BLOCKED_OPEN)


@pytest.mark.parametrize("host", ["single", "restricted"])
def test_a_blocked_call_does_not_stall_other_processes(home: Path, host: str) -> None:
    run(host, block_one_process, home)


HUNG_VOLUME = """
import signal
children = []
for call in (os.stat, write, os.mkdir, os.listxattr, lambda _: os.listdir("/volume/sub")) * 3:
    reader, writer = os.pipe()
    if not (child := os.fork()):
        os.write(writer, b"x")
        call("/volume/sub/file")
        os._exit(0)
    os.read(reader, 1)
    while open(f"/proc/{child}/stat").read().split()[2] == "R":
        pass
    children.append(child)
for number in range(100):
    write(f"/tmp/{number}"); os.chown(f"/tmp/{number}", number, 1)
    assert owner(f"/tmp/{number}") == f"{number}:1:644"
assert os.system("exit 0") == 0
for child in children:
    os.kill(child, signal.SIGKILL)
assert {os.waitpid(child, 0)[1] for child in children} == {signal.SIGKILL}
"""
EXEC_FROM_A_THREAD = """
import ctypes, threading
libc, arguments = ctypes.CDLL(None), (ctypes.c_char_p * 2)(b"true", None)
for flags in (os.O_RDONLY, os.O_WRONLY) * 30:
    if not (child := os.fork()):
        threading.Thread(target=libc.execv, args=(b"/usr/bin/true", arguments)).start()
        while True:
            owner("/home"); os.close(os.open("/dev/null", flags))
    assert os.waitpid(child, 0)[1] == 0
"""


def mount_silent_server(home: Path) -> None:
    """Mount a file system that never responds, like NFS after the loss of its server."""
    options = f"fd={os.open('/dev/fuse', os.O_RDWR)},rootmode=40000,user_id=0,group_id=0"
    linux.mount("silent", str(home / "volume/sub"), "fuse", options=f"{options},allow_other")


async def use_a_hung_volume(node: Node) -> None:
    mounts = [*SYSTEM, Mount(str(node.home / "volume"), "/volume")]
    for code in (HUNG_VOLUME, OWNERS, SIGNALS, OPENS, EXEC_FROM_A_THREAD):
        await run_python(node, code, mounts=mounts)


@pytest.mark.needs("fuse")
@pytest.mark.parametrize("host", ["privileged", "single", "restricted"])
def test_a_hung_volume_stalls_only_the_processes_that_use_it(home: Path, host: str) -> None:
    run(host, use_a_hung_volume, home, prepare=mount_silent_server)


SIGNALS = """
import ctypes, signal
status, caught = ctypes.create_string_buffer(256), []
signal.signal(signal.SIGALRM, lambda *_: caught.append(1))  # Python does not set SA_RESTART.
signal.setitimer(signal.ITIMER_REAL, 0.002, 0.002)
while len(caught) < 500:
    # Unlike os.stat, this call is not repeated after EINTR.
    assert ctypes.CDLL(None).syscall(4, b"/home", status) == 0
    assert struct.unpack_from("28xII", status) == (999, 998)
signal.setitimer(signal.ITIMER_REAL, 0)
"""


async def receive_signals(node: Node) -> None:
    await run_python(node, SIGNALS)


@pytest.mark.parametrize("host", ["single", "restricted"])
def test_a_signal_does_not_interrupt_stat(home: Path, host: str) -> None:
    run(host, receive_signals, home)


OPENS = """
import ctypes, fcntl, re, signal, threading, time
# All threads must block the lease's signal, because a joined thread may not have exited yet.
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
libc = ctypes.CDLL(None, use_errno=True)
write("/tmp/file", "text"); os.symlink("/tmp/file", "/tmp/link"); os.mkfifo("/tmp/pipe")
lowest = os.dup(0); os.close(lowest)
for flags in (0, os.O_CLOEXEC, os.O_NONBLOCK, os.O_APPEND):
    file = libc.open(b"/tmp/link", flags)
    assert (file, os.read(file, 9)) == (lowest, b"text")
    assert os.get_inheritable(file) == (flags != os.O_CLOEXEC)
    assert fcntl.fcntl(file, fcntl.F_GETFL) & ~0o100000 == flags & ~os.O_CLOEXEC  # O_LARGEFILE
    os.close(file)
assert fails(os.open, "/tmp/link", os.O_NOFOLLOW) == "ELOOP"
assert fails(os.open, "/tmp/file", os.O_DIRECTORY) == fails(os.open, "/tmp/file/", 0) == "ENOTDIR"
assert fails(os.open, "/tmp/missing", 0) == "ENOENT"

# A signal interrupts the open of a pipe, but never that of a file.
caught = []
signal.signal(signal.SIGALRM, lambda *_: caught.append(1))
signal.setitimer(signal.ITIMER_REAL, 0.002, 0.002)
while len(caught) < 300:
    os.close(libc.open(b"/tmp/file", 0)); os.close(libc.open(b"/etc/passwd", 0))
for path in (b"/tmp/pipe", b"tmp/pipe") * 5:
    assert (libc.open(path, 0), ctypes.get_errno()) == (-1, errno.EINTR)
signal.setitimer(signal.ITIMER_REAL, 0)

# That is also so for a signal that arrives while the process is stopped.
if not (child := os.fork()):
    signal.signal(signal.SIGTERM, lambda *_: os._exit(7))
    os.open("/tmp/pipe", os.O_RDONLY)
while not re.search("partner|fifo|pipe", open(f"/proc/{child}/wchan").read()):
    time.sleep(0.001)
os.kill(child, signal.SIGSTOP); os.waitpid(child, os.WUNTRACED)
os.kill(child, signal.SIGTERM); os.kill(child, signal.SIGCONT)
assert os.waitpid(child, 0)[1] == 7 << 8

def read_devices():
    for _ in range(50):
        with open("/dev/zero", "rb", buffering=0) as device:
            results.append(device.read(1))
results, threads = [], [threading.Thread(target=read_devices) for _ in range(8)]
[thread.start() for thread in threads]; [thread.join() for thread in threads]
assert results == [bytes(1)] * 400

# The holder of a lease can use other files before it lets the opener continue.
leased = os.open("/tmp/file", os.O_WRONLY)
fcntl.fcntl(leased, fcntl.F_SETLEASE, fcntl.F_WRLCK)
if not os.fork():
    os._exit(open("/tmp/file").read() != "text")
signal.sigwait([signal.SIGIO]); assert owner("/home") == "999:998:755"
fcntl.fcntl(leased, fcntl.F_SETLEASE, fcntl.F_UNLCK)
assert os.wait()[1] == 0

# A program's own Landlock rules apply. This rule set forbids reading any file.
if (rules := libc.syscall(444, struct.pack("Q", 4), ctypes.c_size_t(8), 0)) >= 0:
    if not os.fork():
        assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.syscall(446, rules, 0) == 0
        os._exit(fails(os.open, "/tmp/file", 0) != "EACCES")
    assert os.wait()[1] == 0
"""
TOO_MANY_FILES = """
import resource
resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
assert fails(os.open, "/etc/passwd", 0) == "EMFILE"
"""


async def open_files(node: Node) -> None:
    for code in (OPENS, TOO_MANY_FILES):
        await run_python(node, code)


@pytest.mark.parametrize("host", ["privileged", "single", "restricted"])
def test_opening_for_reading_behaves_as_on_linux(home: Path, host: str) -> None:
    run(host, open_files, home)


OWN_FILES = """
reader, writer = os.pipe()
os.dup2(reader, 0)
for path in ("/dev/stdin", "/dev/fd/0", "/proc/thread-self/fd/0", "/proc/self/cwd/dev/stdin"):
    assert (os.stat(path).st_uid, os.stat(path).st_ino) == (999, os.fstat(0).st_ino), path
for path in ("/proc/self", "/proc/self/status", "/proc/mounts", "/proc/self/"):
    assert os.stat(path).st_uid == 999, path
assert not any(map(os.path.exists, ("/proc/self/fd/99", "/dev/fd/0/", "/home/missing")))
"""


async def examine_own_files(node: Node) -> None:
    for host_pid in (False, True):
        sandbox = PodSandbox(str(uuid.uuid4()), host_pid=host_pid)
        # The image has sudo, so a node with a single ID emulates this user.
        await run_python(node, OWN_FILES, uid=999, sandbox=sandbox)


@pytest.mark.parametrize("host", ["privileged", "single", "restricted"])
def test_a_user_owns_the_files_of_its_own_process(home: Path, host: str) -> None:
    run(host, examine_own_files, home)


def take_the_listener(_home: Path) -> None:
    """Use up the only seccomp listener, as the runtimes of some system containers do."""
    seccomp_filter.install_listener(seccomp.packed([(seccomp.RETURN, 0, 0, seccomp.ALLOW)]))


async def use_owners_without_notifications(node: Node) -> None:
    for code in (OWNERS, CHROOT):
        await run_python(node, code)


@pytest.mark.parametrize("host", ["single", "restricted"])
def test_owners_are_emulated_on_a_host_that_has_no_listener_to_spare(home: Path, host: str) -> None:
    run(host, use_owners_without_notifications, home, prepare=take_the_listener)


async def annotate_pods(node: Node) -> None:
    def changes(value: str) -> dict[str, Any]:
        sandbox = PodSandbox(str(uuid.uuid4()), annotations={"raykube.dev/emulate-users": value})
        return {"mounts": SYSTEM, "sandbox": sandbox}

    script = "/usr/bin/stat -c %u /home; /usr/bin/grep -c 'Seccomp:.0' /proc/self/status || true"
    equal(await node.output(IMAGE, script, **changes("true")), ["999", "0"])
    equal(await node.output(IMAGE, script, **changes("false")), ["0", "1"])
    with pytest.raises(RuntimeFailure, match="is 'off': use"):
        await node.start(IMAGE, "true", **changes("off"))


OPEN_FILES = """
def of_open_file(path):
    status = os.fstat(os.open(path, os.O_RDONLY))
    return f"{status.st_uid}:{status.st_gid}:{status.st_mode & 0o7777:o}"
assert (of_open_file("/home"), of_open_file("/bin/sudo")) == ("999:998:755", "0:0:4755")
assert fails(os.fstat, 999) == "EBADF" and fails(os.stat, "") == "ENOENT"
write("/home/file", "x"); os.chown("/home/file", 999, 5)
assert os.system("/usr/bin/sed -i s/x/y/ /home/file") == 0 and owner("/home/file") == "999:5:644"
os.dup2(os.open("/home/file", os.O_RDONLY), 0); os.chdir("/home"); os.mkdir("sub"); os.chdir("sub")
assert owner("/dev/stdin") == owner("/dev/fd/0") == "999:5:644"
assert owner("/proc/self/cwd/..") == "999:998:755"
os.setgid(998); os.setuid(999); write("/home/mine")
assert of_open_file("/home/mine") == "999:998:644" and os.fstat(os.pipe()[0]).st_uid == 999
"""


async def examine_open_files(node: Node) -> None:
    sandbox = PodSandbox(str(uuid.uuid4()), annotations={"raykube.dev/emulate-users": "full"})
    await run_python(node, OPEN_FILES, sandbox=sandbox)
    script = "/usr/bin/stat -c %u - </etc/passwd"
    equal(await node.output(IMAGE, script, mounts=SYSTEM, sandbox=sandbox, uid=5), ["0"])


@pytest.mark.parametrize("host", ["privileged", "single", "restricted"])
def test_with_full_emulation_open_files_have_their_owners(home: Path, host: str) -> None:
    run(host, examine_open_files, home)


def test_a_pod_can_turn_the_emulation_off(home: Path) -> None:
    run("single", annotate_pods, home)


async def drop_capabilities(node: Node) -> None:
    for dropped, owner in (([], "999"), (["CHOWN", "SETGID", "SETUID"], "0")):
        changes = {"mounts": SYSTEM, "drop_capabilities": dropped}
        equal(await node.output(IMAGE, "/usr/bin/stat -c %u /home", **changes), [owner])


def test_a_container_that_cannot_change_ids_has_no_emulated_owners(home: Path) -> None:
    run("single", drop_capabilities, home)


HOST_SERVER = f"""
address = "{HOST_ADDRESS}", 9333
server, datagrams = socket.create_server(address), socket.socket(type=socket.SOCK_DGRAM)
datagrams.bind(address)
for host in (address[0], "127.240.1.2"):
    assert socket.create_connection((host, 9333)).getpeername() == (host, 9333)
    socket.socket(type=socket.SOCK_DGRAM).sendto(b"a", (host, 9333))
    assert datagrams.recv(1) == b"a"
send_to_a_unix_path()
assert " 0201F07F:2475 " in open("/proc/net/tcp").read()
assert fails(socket.create_server, ("192.0.2.2", 80)) == "EADDRNOTAVAIL"
print("listening", flush=True)
datagrams.recv(1)
"""


async def bind_to_the_hosts_address(node: Node) -> None:
    node_map = NodeMap("127.240.1", HOST_ADDRESS, "127.241.0.10", 61000)
    state_files.write_record(Path(node.data_dir, MAP_FILE), node_map._asdict())
    (directory := Path(node.data_dir, "pods", str(uuid.uuid4()))).mkdir()
    (directory / "pod.json").write_text(json.dumps({"ip": "127.240.1.2"}))
    command = PYTHON, "-Sc", PRELUDE + HOST_SERVER
    server = await node.start(IMAGE, *command, mounts=SYSTEM, pod_uid=directory.name)
    await node.logged(server, "listening")
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(type=kind) as on_host:
            on_host.bind((HOST_ADDRESS, 9333))


def test_a_pod_that_binds_to_the_hosts_address_listens_at_its_own(home: Path) -> None:
    run("restricted", bind_to_the_hosts_address, home)


async def share_processes(node: Node) -> None:
    sandbox = PodSandbox(str(uuid.uuid4()), share_processes=True)
    await node.runtime.run_pod(sandbox)
    pod = {"pod_uid": sandbox.uid, "sandbox": sandbox, "mounts": SYSTEM}
    await node.start(IMAGE, "sleep", "1000", name="other", **pod)
    equal(await node.output(IMAGE, "cat /proc/[0-9]*/comm 2>&1 | grep sleep", **pod), ["sleep"])


@pytest.mark.parametrize("host", ["user", "restricted"])
def test_containers_share_their_processes(home: Path, host: str) -> None:
    run(host, share_processes, home)
