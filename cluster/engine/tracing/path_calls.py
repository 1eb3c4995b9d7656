"""The calls that need the tracer only in a container without namespaces, apart from sockets."""

from __future__ import annotations

import errno
import os
import struct
from functools import partial

from cluster.engine.tracing import loader
from cluster.engine.tracing.call_table import AT_FDCWD, FILES, Last
from cluster.engine.tracing.threads import Call, Handler, error
from cluster.engine.tracing.translated_view import TranslatedView
from cluster.engine.tracing.views import DELETED, Target, descriptor_path

_IN_DONT_FOLLOW = 0x2000000
_CAPABILITY_VERSION_1 = 0x19980330


class PathCalls:
    def __init__(self, view: TranslatedView, hostname: str, capabilities: int) -> None:
        self._view, self._hostname, self._capabilities = view, hostname, capabilities

    def handlers(self) -> dict[str, Handler]:
        groups: dict[str, Handler] = {
            "statfs getxattr lgetxattr name_to_handle_at": self._translate,
            "utime utimes futimesat utimensat": self._set_times,
            "readlink readlinkat": self._read_link,
            "execve execveat": partial(loader.execute, self._view),
            "inotify_add_watch": self._watch,
            "chdir": self._change_directory,
            "fchdir": self._change_to_descriptor,
            "getcwd": self._get_directory,
            "chroot": self._change_root,
            "uname": self._uname,
            "capget": self._get_capabilities,
            "landlock_restrict_self": self._confine,
        }
        return {name: handler for names, handler in groups.items() for name in names.split()}

    def _translate(self, call: Call) -> None:
        self._view.locate(call)

    def _watch(self, call: Call) -> None:
        self._view.locate(call, last=Last.KEEP if call.arguments[2] & _IN_DONT_FOLLOW else None)

    def _set_times(self, call: Call) -> None:
        target = self._view.locate(call)
        if status := target.status():
            self._view.change(call, target, status)

    def _read_link(self, call: Call) -> int | None:
        first = FILES[call.name].following
        if call.integer(first + 1) <= 0 or not call.thread.read_string(call.arguments[first - 1]):
            return None
        text = self._view.read_link(call.thread, self._view.locate(call).path)
        text = text[: call.integer(first + 1)]
        call.thread.write(call.arguments[first], text)
        return len(text)

    def _change_directory(self, call: Call) -> None:
        target = self._view.locate(call)
        self._view.on_enter(target)
        self._record_directory(call, target)

    def _change_to_descriptor(self, call: Call) -> None:
        self._record_directory(call, Target(descriptor_path(call.thread, call.integer(0))))

    def _record_directory(self, call: Call, target: Target) -> None:
        def record(_result: int) -> None:
            call.thread.process.has_read_only_cwd = self._view.is_via_read_only_mount(target)

        call.on_success = record
        self._view.on_change_directory(call)

    def _get_directory(self, call: Call) -> int | None:
        on_host = os.readlink(descriptor_path(call.thread, AT_FDCWD))
        path = self._view.shown_path(call.thread, on_host)
        if path is None or (on_host.endswith(DELETED) and not os.path.isdir(on_host)):
            return None
        if len(path) >= call.arguments[1] >= 0:
            raise error(errno.ERANGE)
        call.thread.write(call.arguments[0], path + b"\0")
        return len(path) + 1

    def _change_root(self, call: Call) -> int:
        target = self._view.locate(call)
        os.stat(target.path + b"/.")
        if target.inside is None or not call.thread.credentials.is_privileged:
            raise error(errno.EPERM)
        call.thread.process.root = target.inside
        return 0

    def _confine(self, _call: Call) -> None:
        self._view.is_self_confined = True

    def _uname(self, call: Call) -> int:
        system, _, *rest = os.uname()
        fields = (system, self._hostname, *rest, "(none)")
        call.thread.write(
            call.arguments[0], b"".join(struct.pack("64sx", each.encode()) for each in fields)
        )
        return 0

    def _get_capabilities(self, call: Call) -> None:
        """Report root's capabilities, without which programs such as setpriv refuse to drop any."""
        thread, (header, address, *_) = call.thread, call.arguments

        def correct(_result: int) -> None:
            version, pid = struct.unpack("Ii", thread.read(header, 8))
            if address and pid in (0, thread.id, thread.process.pid):
                mask = self._capabilities if thread.credentials.is_privileged else 0
                high, low = divmod(mask, 1 << 32)
                sets = struct.pack("6I", low, low, 0, high, high, 0)
                thread.write(address, sets[:12] if version == _CAPABILITY_VERSION_1 else sets)

        call.on_success = correct
