"""Starts and stops the private Ray head of a single-host cluster.

Ray's daemons detach from `ray start`, but stay in its session and inherit its environment. `end`
therefore kills exactly the processes of that session that have raykube's marker variable. It never
runs `ray stop`, which kills every Ray instance on the host.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from actors import process_files, state_files
from actors.errors import HostUnavailable
from actors.files import protect_from_cleaning
from actors.hosts import ray_cloud_probe, ray_lean, ray_version, ray_worker

MARKER = "RAYKUBE_CLUSTER_FOLDER"
TOKEN_FILE = "ray-token"
_RECORD, _DIRECTORY = "ray.json", "run"
_GCS = "/core/src/ray/gcs/gcs_server"
_RAYLET = "/core/src/ray/raylet/raylet"
GCS, RAYLET = "GCS", "raylet"

# By default, Ray runs workers at nice 15, and kills them first when memory is short.
_PROTECTED_WORKERS = {
    "RAY_worker_niceness": "0",
    "RAY_worker_oom_score_adjustment": "0",
    "RAY_memory_monitor_refresh_ms": "0",
}
# Ray would spend 15 % of a core on statistics that raykube does not use. Emulated hosts share these
# settings, so none of them may protect a component.
SETTINGS = {
    "RAY_enable_worker_prestart": "0",
    "RAY_prestart_worker_first_driver": "0",
    "RAY_event_stats": "0",
    "RAY_enable_metrics_collection": "0",
    "RAY_task_events_report_interval_ms": "0",
    # These timers maintain the object store and idle workers, and default to 100 or 200 ms.
    "RAY_raylet_check_gc_period_milliseconds": "5000",
    "RAY_local_fs_monitor_interval_ms": "5000",
    "RAY_object_manager_timer_freq_ms": "1000",
    "RAY_kill_idle_workers_interval_ms": "1000",
    "RAY_report_worker_backlog_interval_ms": "10000",
    # Only Ray's autoscaler and metrics need these, and a private head has neither.
    "RAY_gcs_pull_resource_loads_period_milliseconds": "60000",
    "RAY_io_context_event_loop_lag_collection_interval_ms": "-1",
    # A new raylet often tries its own object store too early, and would then sleep for a second.
    "RAY_raylet_client_connect_timeout_milliseconds": "100",
    "RAY_raylet_client_num_connect_attempts": "100",
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_ENABLE_AUTO_CONNECT": "0",
    "RAY_DEDUP_LOGS": "0",
    # By default, each of Ray's logs can take 3 GB.
    "RAY_ROTATION_MAX_BYTES": str(20 << 20),
    "RAY_ROTATION_BACKUP_COUNT": "1",
    # Under `uv run` Ray gives workers a runtime environment, whose agent this head does not have.
    "RAY_ENABLE_UV_RUN_RUNTIME_ENV": "0",
    # On a host without spare CPU time, a slow raylet must not be declared dead.
    "RAY_health_check_failure_threshold": "100",
    "RAY_gcs_rpc_server_reconnect_timeout_s": "600",
}


@dataclass(frozen=True)
class RayHead:
    """Identifies a Ray head that raykube has started.

    `session_id` is its POSIX session ID. `temp_folder` is the directory that contains all of Ray's
    files, and is removed by `end`.
    """

    folder: str
    address: str
    session_id: int
    temp_folder: str

    @property
    def logs(self) -> Path:
        """Return the directory of Ray's own logs, which does not exist until Ray has created it."""
        return Path(self.temp_folder, "ray", "session_latest", "logs")


def client_environment(folder: str) -> dict[str, str]:
    """Return the environment that a driver needs to connect to the cluster's private head."""
    return SETTINGS | _PROTECTED_WORKERS | token_environment(folder) | {MARKER: folder}


def token_environment(directory: str) -> dict[str, str]:
    """Return the environment variables that make Ray use the token written by `write_token`."""
    return {"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN_PATH": str(Path(directory, TOKEN_FILE))}


def disk_storage_environment(directory: str) -> dict[str, str]:
    """Return the environment variables that make a Ray head store its state in `directory`.

    The result is empty if the installed version of Ray does not support this.
    """
    if not ray_version.has_disk_storage(ray_version.installed()):
        return {}
    return {"RAY_gcs_storage": "rocksdb", "RAY_gcs_storage_path": directory}


def write_token(directory: str) -> None:
    state_files.write_disposable(Path(directory, TOKEN_FILE), secrets.token_hex(32).encode())


def start(
    folder: str, address: str, *, preload: Sequence[str] = (), timeout_s: float = 600.0
) -> RayHead:
    """Start a Ray head at `address` (host:port), or raise HostUnavailable with Ray's output.

    Ray listens on all interfaces, so the port must be unique on this host, and the head is
    protected by a token. `preload` lists the modules that every worker needs.
    """
    # Ray makes its own directory world-writable, so only a private parent keeps other users out.
    temp_folder = _choose_directory(folder)
    shutil.rmtree(Path(folder, _DIRECTORY), ignore_errors=True)
    os.makedirs(temp_folder, mode=0o700)
    write_token(folder)
    log_path = Path(folder) / "logs" / "ray-head.log"
    command = _command(address, f"{temp_folder}/ray")
    with log_path.open("wb") as output:
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            env={**os.environ, **client_environment(folder), **_profile(preload)},
            cwd="/",
            start_new_session=True,
        )
        head = RayHead(folder, address, process.pid, temp_folder)
        save(head)
        try:
            code = process.wait(timeout_s)
            ended = f"exited with code {code}" if code else ""
        except subprocess.TimeoutExpired:
            ended = f"was not ready after {timeout_s:.0f} s"
    if ended:
        end(head)
        said = log_path.read_text(errors="replace")[-800:]
        raise HostUnavailable(f"`ray start` {ended}; the last lines of {log_path} are:\n{said}")
    return head


def _choose_directory(folder: str) -> str:
    """Return the directory for Ray's files, preferably one that no cleaner of /tmp visits.

    Ray cannot start an actor without the sockets there.
    """
    preferred = os.path.abspath(os.path.join(folder, _DIRECTORY))
    bytes_max = ray_lean.DIRECTORY_BYTES_MAX if _is_lean() else ray_lean.USUAL_DIRECTORY_BYTES_MAX
    # Ray passes the path through command lines without quoting it.
    if len(f"{preferred}/ray") <= bytes_max and shlex.quote(preferred) == preferred:
        return preferred
    parent = "/var/tmp" if os.access("/var/tmp", os.W_OK) else "/tmp"
    return f"{parent}/raykube-{secrets.token_hex(4)}"


def _command(address: str, ray_directory: str) -> list[str]:
    host, _, port = address.rpartition(":")
    cores = os.cpu_count() or 1
    lean = [str(Path(__file__).with_name("ray_start.py"))]
    return [
        sys.executable, *(lean if _is_lean() else ["-m", "ray.scripts.scripts"]), "start", "--head",
        f"--port={port}", f"--node-ip-address={host}",
        # Use any free port. By default workers take 10002 to 19999, where kubelets and managers
        # listen.
        "--min-worker-port=0", "--max-worker-port=0",
        "--include-dashboard=false", "--no-monitor", "--include-log-monitor=false",
        "--disable-usage-stats", f"--num-cpus={max(2, cores)}",
        "--object-store-memory=80000000", f"--temp-dir={ray_directory}", "--labels=host=local",
    ]  # fmt: skip


def _is_lean() -> bool:
    is_allowed = os.environ.get("RAYKUBE_RAY") != "full"
    return is_allowed and ray_version.can_be_lean(ray_version.installed())


def _profile(preload: Sequence[str]) -> dict[str, str]:
    if not _is_lean():
        return {"RAY_START_HOOK": ray_cloud_probe.HOOK}
    return {"RAY_START_HOOK": ray_lean.HOOK, ray_worker.PRELOAD: ",".join(preload)}


def save(head: RayHead) -> None:
    state_files.write_record(Path(head.folder, _RECORD), asdict(head))


def load(folder: str) -> RayHead | None:
    """Return the head that `start` recorded in this directory, whether or not it is running."""
    return state_files.salvage_record(Path(folder, _RECORD), lambda fields: RayHead(**fields))


def find(folder: str) -> RayHead | None:
    """Return the recorded head, or else a running head whose record is lost."""
    if (head := load(folder)) is not None:
        return head
    pid = _find_server(folder)
    return RayHead(folder, "", _session(pid), os.path.join(folder, _DIRECTORY)) if pid else None


def running_environment(folder: str) -> dict[str, str]:
    """Return the environment with which a directory's head was started, if it is running."""
    entries = _environment(pid) if (pid := _find_server(folder)) else []
    return dict(os.fsdecode(entry).partition("=")[::2] for entry in entries)


def lost_daemon(folder: str) -> str:
    """Return GCS or RAYLET if that daemon of a head has exited while the other still runs."""
    if load(folder) is None:
        return ""
    if _find_process(folder, lambda command: "start" in command and "--head" in command):
        return ""  # `ray start` has not launched both daemons yet.
    has_server = _find_server(folder) is not None
    has_raylet = _find_process(folder, lambda command: command[0].endswith(_RAYLET)) is not None
    if has_server == has_raylet:
        return ""
    return RAYLET if has_server else GCS


def _find_server(folder: str) -> str | None:
    return _find_process(folder, lambda command: command[0].endswith(_GCS))


def _find_process(folder: str, matches: Callable[[Sequence[str]], bool]) -> str | None:
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if (
                matches(process_files.command(pid))
                and f"{MARKER}={folder}".encode() in _environment(pid)
                # A cluster in a container on this host may have the same path.
                and os.path.samefile(f"/proc/{pid}/root/{folder}", folder)
            ):
                return pid
    return None


def hold_files(folder: str) -> None:
    """Lock the temporary directory of the cluster's own Ray head until this process exits.

    Without the lock, systemd-tmpfiles would remove old files from it. Nothing happens if the
    cluster uses an external Ray head.
    """
    head = load(folder)
    if head is not None and os.path.isdir(head.temp_folder):
        protect_from_cleaning(head.temp_folder)


def end(head: RayHead, *, timeout_s: float = 10.0) -> None:
    """Kill all processes of a Ray head, wait for them to exit, and remove its files."""
    deadline = time.monotonic() + timeout_s
    while pids := processes(head):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        if time.monotonic() > deadline:
            raise HostUnavailable(f"failed to kill these processes of the Ray head: {pids}")
        time.sleep(0.02)
    shutil.rmtree(head.temp_folder, ignore_errors=True)
    state_files.remove_record(Path(head.folder, _RECORD))


def processes(head: RayHead) -> list[int]:
    """Return the PIDs of a Ray head's processes.

    Session IDs can be reused, so a process must also have the head's marker variable.
    """
    marker = f"{MARKER}={head.folder}".encode()
    found = []
    for name in os.listdir("/proc"):
        if name.isdigit() and _session(name) == head.session_id and marker in _environment(name):
            found.append(int(name))
    return found


def end_idle_zygotes(head: RayHead) -> None:
    """Kill the zygotes without workers. Those of older releases never exit by themselves."""
    zygotes, parents = set(), {}
    for pid in processes(head):
        with contextlib.suppress(OSError):
            parents[pid] = process_files.stat(pid).parent
            if b"/ray_zygote.py\0" in Path(f"/proc/{pid}/cmdline").read_bytes():
                zygotes.add(pid)
    for pid in zygotes - set(parents.values()):
        if parents[pid] not in zygotes:  # A new worker still has its zygote's command line.
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def installation(head: RayHead) -> str:
    """Return the location of the Ray installation that the head and its workers run from."""
    for pid in processes(head):
        with contextlib.suppress(OSError):
            program = _program(str(pid))
            if program.endswith(_GCS):
                return program.removesuffix(_GCS)
    return ""


def _program(pid: str) -> str:
    return process_files.command(pid)[0]


def _session(pid: str) -> int:
    try:
        stat = process_files.stat(pid)
    except OSError:
        return -1
    return -1 if stat.state == "Z" else stat.session


def _environment(pid: str) -> list[bytes]:
    try:
        return Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
    except OSError:
        return []
