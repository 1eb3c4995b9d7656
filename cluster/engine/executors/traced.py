"""The executor for hosts without namespaces, which runs an OCI bundle under `tracing`.

The container's first process and each exec command get their own tracer, with the same mounts.
"""

from __future__ import annotations

import ctypes
import mmap
import os
import socket
from functools import partial

from cluster.engine.executors import become, builtin, executable, extensions
from cluster.engine.executors.become import HostHandles
from cluster.engine.executors.bundle import SECCOMP_PROGRAM, Bundle, Json, StartedProcess, init_pid
from cluster.engine.system import capabilities, landlock, linux, terminal
from cluster.engine.tracing import filters, id_calls, path_cache, tracer, workers
from cluster.engine.tracing.file_calls import FileCalls
from cluster.engine.tracing.listener import Listener
from cluster.engine.tracing.mount_table import MountTable
from cluster.engine.tracing.path_calls import PathCalls
from cluster.engine.tracing.shared_files import SharedFiles
from cluster.engine.tracing.socket_calls import SocketCalls
from cluster.engine.tracing.threads import SCRATCH_BYTES
from cluster.engine.tracing.translated_view import TranslatedView
from cluster.engine.tracing.views import Target
from cluster.translation import socket_lists
from cluster.translation.pod import place_of


def execute(
    bundle: Bundle, process: Json | None, pipes: builtin.Pipes, listener: Listener | None
) -> StartedProcess:
    """Start an exec command's `process`, or by default the container itself. Raises OSError."""
    if process is not None:
        return _run(bundle, process, pipes, listener, init_pid(bundle.folder))
    path_cache.create_stamp(bundle.folder)
    return _run(bundle, bundle.config["process"], pipes, listener, 0)


def _run(
    bundle: Bundle, process: Json, pipes: builtin.Pipes, listener: Listener | None, init: int
) -> StartedProcess:
    settings = bundle.record["traced"]
    if network := bundle.namespaces.get("network"):
        linux.setns(network)
    shared = SharedFiles(settings, os.path.join(bundle.folder, "copy.lock"))
    socket_list = partial(socket_lists.replacement, bundle.folder)
    cache = path_cache.PathCache[Target](bundle.folder)
    view = TranslatedView(MountTable(settings), shared, cache, init, socket_list)
    mask = capabilities.mask_of(settings["capabilities"])
    handlers = {
        **id_calls.HANDLERS,
        **FileCalls(view).handlers(),
        **PathCalls(view, bundle.config["hostname"], mask).handlers(),
        **SocketCalls(view, settings["aliases"]).handlers(),
    }
    scratch = mmap.mmap(-1, SCRATCH_BYTES, mmap.MAP_PRIVATE)
    address = ctypes.addressof(ctypes.c_char.from_buffer(scratch))
    can_block = workers.can_block(settings["bindings"].values(), settings["root"])
    tracer_pid = tracer.trace_next_child(
        process, view, handlers, scratch=address, listener=listener, can_block=can_block
    )
    if not tracer_pid:
        raise OSError("failed to trace the container: the host forbids ptrace")
    host = become.open_handles(bundle, None)._replace(tracer_listener=listener)
    has_translator = place_of(bundle.folder) is not None
    code = filters.for_users_and_paths(handlers, has_translator=has_translator)
    started = builtin.fork(partial(_become, bundle, process, pipes, host, code))
    return started._replace(tracer=tracer_pid)


def _become(
    bundle: Bundle,
    process: Json,
    pipes: builtin.Pipes,
    host: HostHandles,
    code: bytes,
    link: socket.socket,
) -> None:
    settings = bundle.record["traced"]
    env = become.environment(process, settings["root"])
    if process["terminal"]:
        master, slave = os.openpty()
        terminal.take(slave)
        builtin.send_terminal(link, master)
    else:
        for number, pipe in enumerate(pipes):
            os.dup2(os.open(os.devnull, os.O_RDWR) if pipe is None else pipe, number)
    become.apply_limits(process, host)
    linux.prctl(linux.PR_SET_NO_NEW_PRIVS, 1)
    if landlock.is_available():  # A call that the tracer misses cannot write to the host's files.
        landlock.enforce(landlock.create_ruleset(filter(os.path.exists, settings["writable"])))
    if host.tracer_listener is not None:
        host.tracer_listener.install()
    linux.close_files_except(link.fileno())
    linux.install_seccomp_filter(code)
    try:
        os.makedirs(process["cwd"], exist_ok=True)  # It may be in a volume.
        os.chdir(process["cwd"])
    except OSError as error:
        raise OSError(f'chdir to cwd ("{process["cwd"]}") failed: {error.strerror}') from None
    if profile := bytes.fromhex(bundle.config["annotations"].get(SECCOMP_PROGRAM, "")):
        linux.install_seccomp_filter(profile)
    if extensions.KEY in process:
        extensions.apply(process, env, link)
    executable.run(process["args"], env)
