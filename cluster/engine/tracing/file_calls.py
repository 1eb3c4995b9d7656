"""Records the owners and modes of files, and checks the permission to change files.

Reads are not checked. Neither are files in volumes, because a node with one ID applies no fsGroup.
"""

from __future__ import annotations

import errno
import os
import stat

from cluster.engine.system import file_owners
from cluster.engine.system.file_owners import Ownership
from cluster.engine.tracing import permissions
from cluster.engine.tracing.call_table import FILES, NEW_NAMES
from cluster.engine.tracing.credentials import UNCHANGED
from cluster.engine.tracing.stat_calls import StatCalls, visible
from cluster.engine.tracing.threads import Call, Handler, error
from cluster.engine.tracing.views import EXCLUSIVE, Target, View, descriptor_path

_WRITING = os.O_WRONLY | os.O_RDWR | os.O_TRUNC
_RECORD = file_owners.ATTRIBUTE_BYTES


class FileCalls:
    def __init__(self, view: View) -> None:
        self._view = view

    def handlers(self) -> dict[str, Handler]:
        groups: dict[str, Handler] = {
            "open openat creat": self._open,
            "access faccessat faccessat2": self._access,
            "truncate": self._truncate,
            "mkdir mkdirat mknod mknodat symlink symlinkat": self._create,
            "unlink unlinkat rmdir": self._remove,
            "rename renameat renameat2": self._rename,
            "link linkat": self._link,
            "chmod fchmod fchmodat fchmodat2": self._chmod,
            "chown lchown fchown fchownat": self._chown,
            "setxattr lsetxattr fsetxattr removexattr lremovexattr fremovexattr": self._set_xattr,
            "listxattr llistxattr flistxattr": self._list_xattrs,
        }
        own = {name: handler for names, handler in groups.items() for name in names.split()}
        return own | StatCalls(self._view).handlers()

    def _open(self, call: Call) -> None:
        flags = call.arguments[FILES[call.name].following]
        if call.name == "creat":
            flags = os.O_CREAT | os.O_WRONLY | os.O_TRUNC
        is_exclusive = flags & EXCLUSIVE == EXCLUSIVE
        target = self._view.locate_for_open(call, flags)
        if flags & os.O_PATH or not flags & (_WRITING | os.O_CREAT):
            self._view.on_open_for_reading(call, target)
            return
        if flags & os.O_TMPFILE == os.O_TMPFILE:
            directory = target
        elif status := target.status():
            if flags & _WRITING and not is_exclusive and stat.S_ISREG(status.st_mode):
                self._check_write(call, target)
                self._view.change(call, target, status)
            return
        elif not flags & os.O_CREAT or (not is_exclusive and os.path.islink(target.path)):
            return  # Only the thread can follow a link such as /dev/stdout.
        else:
            self._view.check_entry(target)
            directory = target.parent
        self._check_write(call, directory)
        call.on_success = lambda descriptor: self._record_new(
            call, Target(descriptor_path(call.thread, descriptor)), directory
        )

    def _access(self, call: Call) -> None:
        target = self._view.locate(call)
        if call.arguments[FILES[call.name].following] & os.W_OK and (status := target.status()):
            self._view.check_writable(target, status)
            self._check_write(call, target)

    def _truncate(self, call: Call) -> None:
        target = self._view.locate(call)
        if status := target.status():
            self._check_write(call, target)
            self._view.change(call, target, status)

    def _create(self, call: Call) -> None:
        target = self._view.locate(call)
        if is_link := call.name.startswith("symlink"):
            self._view.on_new_name(call)
        if not call.name.startswith("mkdir"):
            self._view.on_rearrange(call)
        if target.status() is None:
            self._view.check_entry(target)
            self._check_write(call, target.parent)
            if not is_link:
                call.on_success = lambda _result: self._record_new(call, target, target.parent)

    def _remove(self, call: Call) -> None:
        self._prepare_removal(call, self._view.locate(call))

    def _rename(self, call: Call) -> None:
        source, target = self._view.locate(call), self._view.locate(call, NEW_NAMES[call.name])
        self._view.on_new_name(call)
        status = source.status()
        if status is None or not stat.S_ISREG(status.st_mode):
            self._view.on_rearrange(call)
        if status is not None:
            self._view.check_entry(target, source)
            self._check_write(call, target.parent)
            self._prepare_removal(call, source)
            self._prepare_removal(call, target)

    def _link(self, call: Call) -> None:
        source, target = self._view.locate(call), self._view.locate(call, NEW_NAMES[call.name])
        self._view.on_new_name(call)
        if (status := source.status()) and target.status() is None:
            self._view.check_entry(target, source)
            self._check_write(call, target.parent)
            self._view.change(call, source, status)
            if not stat.S_ISREG(status.st_mode):
                self._view.on_rearrange(call)

    def _chmod(self, call: Call) -> int | None:
        target, user = self._view.locate(call), call.thread.credentials
        if (status := target.status()) is None or not _can_record(status):
            return None
        old = self._ownership(call, target, status)
        if not permissions.owns(user, old):
            self._deny(target, errno.EPERM)
        new = old._replace(mode=call.arguments[FILES[call.name].following] & 0o7777)
        target = self._view.change(call, target, status)
        if target.record() is None and self._mode_on_disk(new, status) == new.mode:
            os.chmod(target.path, new.mode)  # The file still belongs to every user.
        else:
            self._store(target, status, new)
        return 0

    def _chown(self, call: Call) -> int | None:
        target, first = self._view.locate(call), FILES[call.name].following
        if (status := target.status()) is None:
            # The kernel reports the error, or finds a file such as /dev/stdout.
            call.replaced |= {first: UNCHANGED, first + 1: UNCHANGED}
            return None
        old = self._ownership(call, target, status)
        uid, gid = (each & UNCHANGED for each in call.arguments[first : first + 2])
        new = permissions.after_chown(old, uid, gid, is_directory=stat.S_ISDIR(status.st_mode))
        if not permissions.may_chown(call.thread.credentials, old, new):
            self._deny(target, errno.EPERM)
        if _can_record(status) and new != target.record():
            self._store(self._view.change(call, target, status), status, new)
        return 0

    def _set_xattr(self, call: Call) -> int | None:
        target, name = self._view.locate(call), call.thread.read_string(call.arguments[1])
        if name.startswith(b"system.posix_acl_"):  # Programs then set the mode with chmod.
            raise error(errno.EOPNOTSUPP)
        if name == _RECORD or (name == b"security.capability" and self._view.translates):
            return 0
        status = target.status()
        is_copied = status and self._view.change(call, target, status) is not target
        if is_copied and FILES[call.name].path is None:
            raise error(errno.EOPNOTSUPP)  # The descriptor still refers to the image's file.
        return None

    def _list_xattrs(self, call: Call) -> int | None:
        """Hide the record, which programs would otherwise copy or archive."""
        target, (_, address, size, *_) = self._view.locate(call), call.arguments
        if target.record() is None:
            return None
        names = map(os.fsencode, os.listxattr(target.path))
        listing = b"".join(name + b"\0" for name in names if name != _RECORD)
        if size:
            if size < len(listing):
                raise error(errno.ERANGE)
            call.thread.write(address, listing)
        return len(listing)

    def _ownership(self, call: Call, target: Target, status: os.stat_result) -> Ownership:
        real = status.st_uid, status.st_gid, status.st_mode
        return visible(call.thread.credentials, target.record(), *real)

    def _check_write(self, call: Call, target: Target) -> None:
        user = call.thread.credentials
        if not user.is_privileged:
            record = target.record()
            if record is not None and not permissions.may_write(user, record):
                if user.uids.effective == record.uid:
                    raise error(errno.EACCES)
                self._deny(target, errno.EACCES)
        elif self._view.translates and not os.access(target.path, os.W_OK):
            # Root ignores the mode of a file that was created outside the container.
            status = target.status()
            if status and _can_record(status) and status.st_uid == os.geteuid():
                self._view.check_writable(target, status)
                self._store(target, status, self._ownership(call, target, status))

    def _prepare_removal(self, call: Call, target: Target) -> None:
        user = call.thread.credentials
        if user.is_privileged and not self._view.translates:
            return
        if (status := target.status()) is None:
            return
        if not stat.S_ISREG(status.st_mode):
            self._view.on_rearrange(call)
        self._view.check_entry(target)
        self._check_write(call, target.parent)
        if not user.is_privileged:
            directory, file = target.parent.record(), target.record()
            if directory and file and permissions.is_sticky_for(user, directory, file):
                self._deny(target, errno.EPERM)

    def _deny(self, target: Target, number: int) -> None:
        if not self._view.is_in_volume(target):
            raise error(number)

    def _record_new(self, call: Call, target: Target, directory: Target) -> None:
        status = target.status()
        if status is None or not _can_record(status) or target.record():
            return
        new = permissions.of_new_file(call.thread.credentials, directory.record(), status.st_mode)
        if new != (0, 0, self._mode_on_disk(new, status)) or not self._view.is_in_volume(target):
            self._store(target, status, new)

    def _mode_on_disk(self, ownership: Ownership, status: os.stat_result) -> int:
        """Without namespaces, root has no capability that overrides a mode."""
        if not self._view.translates:
            return ownership.mode & ~(stat.S_ISUID | stat.S_ISGID)
        return file_owners.real_mode(ownership.mode, is_directory=stat.S_ISDIR(status.st_mode))

    def _store(self, target: Target, status: os.stat_result, ownership: Ownership) -> None:
        mode = self._mode_on_disk(ownership, status)
        if ownership != (0, 0, mode):
            self._view.on_other_owner(target, status)
        if mode != stat.S_IMODE(status.st_mode):
            os.chmod(target.path, mode)
        if not file_owners.write(target.path, ownership) and mode != ownership.mode:
            os.chmod(target.path, ownership.mode)


def _can_record(status: os.stat_result) -> bool:
    return stat.S_IFMT(status.st_mode) in (stat.S_IFREG, stat.S_IFDIR)
