"""User, network, mount, PID and IPC namespaces, created and entered with util-linux."""

from __future__ import annotations

import contextlib
import errno
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from actors import process_files, state_files
from cluster.engine.records import Process
from cluster.engine.system import linux

RECORD = "namespaces.json"
"""The file in the directory of a cluster or a node that identifies its namespaces."""
INSIDE = "RAYKUBE_NAMESPACES"
"""Environment variable set in a whole cluster's namespaces, with the content of `RECORD`."""
_KINDS = ("--net", "--mount", "--pid", "--ipc")
_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_GROUP_SIGNAL_S = 0.5
"""The time for nsenter to die of the same signal. A second signal could interrupt the cleanup."""
_CHOWN_STDIN = """
import os
try:
    os.fchown(0, 1, 1)
except OSError as error:
    print(error.errno)
"""
HINT = "on Ubuntu, `raykube doctor` prints an AppArmor profile that allows namespaces"


class NoNamespaces(OSError):
    """This host does not allow unprivileged namespaces. The message gives the cause and a fix."""


@dataclass(frozen=True)
class Namespaces:
    """A set of namespaces, identified by the host PID of their init process."""

    pid: int
    start_ticks: int
    secret: str = ""
    """Authenticates requests to the uplink."""

    def is_alive(self) -> bool:
        return Process(self.pid, self.start_ticks).is_alive()

    @property
    def enter_as_root(self) -> list[str]:
        """The command prefix that enters only the user namespace. Root has none."""
        user = ["--user", "--preserve-credentials"] if os.geteuid() else []
        return ["nsenter", f"--target={self.pid}", *user]

    @property
    def enter(self) -> list[str]:
        """The command prefix that enters all namespaces."""
        return [*self.enter_as_root, *_KINDS]

    def command(self, words: Sequence[str]) -> list[str]:
        """Wrap a command so that it runs in the namespaces, in the current working directory."""
        return [*self.enter, "sh", "-c", 'cd "$1"; shift; exec "$@"', "sh", os.getcwd(), *words]

    def run(self, words: Sequence[str], environment: Mapping[str, str]) -> int:
        """Run a command in the namespaces, pass stop signals on to it, and return its exit code.

        nsenter forks, and forwards no signals. A signal for the whole process group, such as
        Ctrl-C, reaches the command directly and kills nsenter. This raises KeyboardInterrupt.
        """
        nsenter = subprocess.Popen(self.command(words), env=environment, close_fds=False)

        def forward(number: int, _frame: object) -> None:
            time.sleep(_GROUP_SIGNAL_S)
            with contextlib.suppress(OSError):
                for pid in linux.children(nsenter.pid):
                    os.kill(pid, number)

        handlers = {number: signal.signal(number, forward) for number in _STOP_SIGNALS}
        try:
            code = nsenter.wait()
        finally:
            for number, handler in handlers.items():
                signal.signal(number, handler)
        if -code in _STOP_SIGNALS:
            raise KeyboardInterrupt
        return code if code >= 0 else 128 - code

    def host_pids(self) -> dict[str, int]:
        """Map each PID in the namespaces to its PID on the host. Call this on the host."""
        namespace, pids = os.readlink(f"/proc/{self.pid}/ns/pid"), {}
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):  # The process has exited, or is another user's.
                if os.readlink(process / "ns/pid") == namespace:
                    status = process_files.read_status(f"{process}/status")
                    if own_pids := status.get(b"NSpid", b"").split():
                        pids[own_pids[-1].decode()] = int(process.name)
        return pids

    def environment(self) -> dict[str, str]:
        return {**os.environ, INSIDE: json.dumps(asdict(self))}

    def save(self, directory: str) -> None:
        state_files.write_record(Path(directory, RECORD), asdict(self))


def unshare_commands(directory: str = "") -> list[list[str]]:
    """Return the command prefixes that create namespaces, with subordinate IDs first.

    Subordinate IDs are left out if they cannot own files in `directory`.
    """
    unshare = ["unshare", *_KINDS, "--mount-proc", "--propagation=slave", "--fork", "--kill-child"]
    if os.geteuid() == 0:
        return [unshare]
    with_single_id = [*unshare, "--user", "--map-root-user"]
    if not shutil.which("newuidmap") or (directory and refuses_owners(directory)):
        return [with_single_id]
    return [[*_script("map_ids.py"), *unshare], with_single_id]


def refuses_owners(directory: str) -> bool:
    """Whether the user has subordinate IDs, but a file system refuses them, as NFS does.

    Any other failure returns False, so that a full disk does not change a cluster's ID mapping.
    """
    try:
        with tempfile.TemporaryFile(dir=existing_ancestor(directory)) as file:
            command = [*_script("map_ids.py"), sys.executable, "-I", "-S", "-c", _CHOWN_STDIN]
            trial = subprocess.run(command, stdin=file, capture_output=True, text=True, check=False)
    except OSError:
        return False
    return trial.stdout.strip() in map(str, (errno.EPERM, errno.EINVAL, errno.ENOTSUP))


def existing_ancestor(directory: str) -> str:
    """Return a directory on the file system on which `directory` is, or will be created."""
    path = Path(directory).absolute()
    return str(next(each for each in (path, *path.parents) if os.path.isdir(each)))


def _script(name: str) -> list[str]:
    return [sys.executable, "-I", "-S", str(Path(__file__).with_name(name))]


def make(directory: str = "") -> Namespaces:
    """Create lasting namespaces for the files in `directory`. Raises NoNamespaces."""
    init = _script("init.py")
    cause = "util-linux is not installed"
    for unshare in unshare_commands(directory) if shutil.which("unshare") else ():
        # Ray kills the children of a worker that exits, so unshare must not remain a child.
        detached = ["setsid", "--fork", "sh", "-c", 'echo $$; exec "$@"', "sh", *unshare, *init]
        with subprocess.Popen(
            detached, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            text=True, cwd="/",
        ) as process:  # fmt: skip
            assert process.stdout is not None
            parent = int(process.stdout.readline())
            for line in process.stdout:
                if (cause := line.strip()) == "ready":
                    pid = linux.children(parent)[-1]
                    return Namespaces(pid, linux.start_ticks(pid), secrets.token_hex(16))
    raise NoNamespaces(f"failed to create namespaces: {cause} ({HINT})")


def read(directory: Path) -> Namespaces | None:
    """Return the namespaces that a directory records, even if they are gone."""
    return state_files.salvage_record(directory / RECORD, lambda fields: Namespaces(**fields))


def recorded(directory: Path) -> Namespaces | None:
    """Return the namespaces that a directory records, if they exist on this host."""
    own = read(directory)
    return own if own is not None and own.is_alive() else None


def record(folder: str, environment: Mapping[str, str]) -> None:
    """Record the current namespaces in the cluster directory, if this process runs inside any."""
    if text := environment.get(INSIDE):
        Namespaces(**json.loads(text)).save(folder)


def mapping_launcher(folder: Path) -> list[str]:
    """Return a command prefix with the ID mapping of a cluster's nodes, even if they are down."""
    has_namespaces = any(map(read, [folder, *folder.glob("nodes/*/")]))
    if has_namespaces and os.geteuid() != 0 and shutil.which("unshare"):
        unshare = unshare_commands(str(folder))[0]
        if subprocess.run([*unshare, "true"], capture_output=True, check=False).returncode == 0:
            return unshare
    return []


def remove_container_files(folder: str) -> None:
    """Remove a cluster's images, volumes and nodes, whose files may belong to subordinate IDs."""
    names = ("nodes", "images", "shared-volumes")
    paths = [path for name in names if (path := Path(folder, name)).exists()]
    if paths and os.geteuid() != 0 and shutil.which("unshare"):
        for unshare in unshare_commands():
            removal = [*unshare, "rm", "-rf", "--one-file-system", "--", *map(str, paths)]
            if subprocess.run(removal, capture_output=True, check=False).returncode == 0:
                return
