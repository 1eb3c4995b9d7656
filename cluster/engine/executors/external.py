"""Runs an OCI bundle with runc, crun, runsc or another program that has runc's command line.

`spec.json` has the command under `executor`. The runtime's state is kept in the bundle. The runtime
detaches, so the caller must have a subreaper that collects the exit status.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
import subprocess
from collections.abc import Sequence

from cluster.engine.executors.bundle import Bundle, Json, ProgramError, StartedProcess

STATE = "state"
_CONTROL_TIMEOUT_S = 10.0
_KEYS_REMEDY = (
    "; each container needs a kernel keyring: run fewer containers on this host, or ask its "
    "administrator to raise the sysctls kernel.keys.maxkeys and kernel.keys.maxbytes"
)


def start(bundle: Bundle, pipes: Sequence[int | None]) -> StartedProcess:
    """Start the container's first process. Raises OSError."""
    # With cgroup v1, `cgroupsPath` is relative to the runtime's own cgroup in each hierarchy.
    for path in bundle.cgroup.get("parents", ()):
        with open(path, "w", encoding="utf-8") as file:
            file.write("0")
    words = ["create"] if bundle.is_tracked_by_mounts else ["run", "--detach"]
    words += ["--bundle", bundle.folder]
    started = _detach(bundle, words, "init", pipes, bundle.config["process"]["terminal"])
    if not bundle.is_tracked_by_mounts:
        return started
    # The namespace must be opened before the program runs, because it may exit at once.
    mounts = os.open(f"/proc/{started.pid}/ns/mnt", os.O_RDONLY)
    if not _control(bundle.folder, bundle.record, "start", bundle.record["id"]):
        raise OSError(f"`{bundle.record['executor'][0]} start` failed")
    return started._replace(mounts=mounts)


def execute(bundle: Bundle, process: Json, pipes: Sequence[int | None]) -> StartedProcess:
    """Start another process in a running container. Raises OSError."""
    name = f"exec-{os.getpid()}"
    path = os.path.join(bundle.folder, f"{name}.json")
    try:
        with open(path, "w", encoding="utf-8") as file:
            json.dump(process, file)
        return _detach(
            bundle, ["exec", "--detach", "--process", path], name, pipes, process["terminal"]
        )
    finally:
        os.unlink(path)


def send_signal(bundle: Bundle, number: int) -> bool:
    """Signal the container's first process through the OCI runtime.

    With a sandboxed runtime, that process is not visible on the host.
    """
    return _control(bundle.folder, bundle.record, "kill", bundle.record["id"], str(int(number)))


def delete(folder: str, record: Json) -> None:
    """Kill what remains of the container, and remove the runtime's state and cgroups."""
    if record.get("executor") and os.path.isdir(os.path.join(folder, STATE)):
        _control(folder, record, "delete", "--force", record["id"])


def delete_exited(bundle: Bundle) -> None:
    """Like `delete`, for a container without processes. It avoids starting runc where possible."""
    is_plain_runc = [os.path.basename(word) for word in bundle.record["executor"]] == ["runc"]
    if is_plain_runc and not bundle.config["hooks"]:
        with contextlib.suppress(OSError, ValueError, LookupError, AttributeError):
            _remove_runc_state(bundle)
            return
    delete(bundle.folder, bundle.record)


def _remove_runc_state(bundle: Bundle) -> None:
    """Remove the state and cgroups that runc has created. Raises an error for anything unusual."""
    directory = os.path.join(bundle.folder, STATE, bundle.record["id"])
    with open(os.path.join(directory, "state.json"), "rb") as file:
        cgroups = json.load(file)["cgroup_paths"].values()
    for cgroup in cgroups:
        if os.path.basename(cgroup) != bundle.record["id"]:
            raise ValueError(f"the cgroup {cgroup} is not the container's own")
        # Controllers can share a directory, and without root runc may not have created one.
        if os.path.isdir(cgroup):
            os.rmdir(cgroup)
    os.unlink(file.name)
    os.rmdir(directory)


def _command(folder: str, record: Json) -> list[str]:
    return [*record["executor"], "--root", os.path.join(folder, STATE)]


def _control(folder: str, record: Json, *words: str) -> bool:
    null = subprocess.DEVNULL
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        command = [*_command(folder, record), *words]
        code = subprocess.call(
            command, stdin=null, stdout=null, stderr=null, timeout=_CONTROL_TIMEOUT_S
        )
        return code == 0
    return False


def _detach(
    bundle: Bundle, words: list[str], name: str, pipes: Sequence[int | None], has_terminal: bool
) -> StartedProcess:
    """Run an OCI runtime command that starts a detached process.

    The names of its temporary files in the bundle begin with `name`.
    """
    os.chdir(bundle.folder)  # The socket's absolute path could exceed the limit for addresses.
    log, pid_file = (os.path.join(bundle.folder, f"{name}.{end}") for end in ("log", "pid"))
    console = f"{name}.sock"
    command = [*_command(bundle.folder, bundle.record), "--log", log, "--log-format", "json"]
    command += [*words, "--pid-file", pid_file]
    stdin, stdout, stderr = (subprocess.DEVNULL if each is None else each for each in pipes)
    try:
        with socket.socket(socket.AF_UNIX) as listener:
            if has_terminal:
                listener.bind(console)
                listener.listen(1)
                command += ["--console-socket", console]
            command.append(bundle.record["id"])
            if code := subprocess.call(command, stdin=stdin, stdout=stdout, stderr=stderr):
                cause = _last_error(log) or f"exit code {code}"
                if "session key: disk quota exceeded" in cause:
                    cause += _KEYS_REMEDY
                error_type = ProgramError if code > 0 else OSError
                raise error_type(f"{os.path.basename(command[0])}: {cause}")
            with open(pid_file, encoding="utf-8") as file:
                pid = int(file.read())
            return StartedProcess(pid, _receive_terminal(listener) if has_terminal else None)
    finally:
        for path in (log, pid_file, console):
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)


def _receive_terminal(listener: socket.socket) -> int:
    listener.settimeout(_CONTROL_TIMEOUT_S)
    with listener.accept()[0] as connection:
        _, (master,), _, _ = socket.recv_fds(connection, 4096, 1)
        return master


def _last_error(log: str) -> str:
    found = ""
    with contextlib.suppress(FileNotFoundError), open(log, "rb") as file:
        for line in file:
            with contextlib.suppress(ValueError, KeyError, TypeError):
                entry = json.loads(line)
                if entry["level"] in ("error", "fatal"):
                    found = str(entry["msg"]).strip()
    return found
