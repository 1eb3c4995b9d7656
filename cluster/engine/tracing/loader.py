"""Executes programs whose interpreter is in the container, where the kernel would not look for it.

For a script, the tracer builds the interpreter's arguments. For a dynamically linked program, the
kernel executes the container's dynamic linker. Before its first instruction, the tracer makes the
process map the program, and describes the program in the auxiliary vector as the kernel would.
"""

from __future__ import annotations

import errno
import mmap
import os
import re
import stat
import struct
from collections.abc import Generator, Iterator
from itertools import takewhile
from typing import NamedTuple

from cluster.engine.system import linux
from cluster.engine.tracing import elf, handover, ptrace
from cluster.engine.tracing.call_table import AT_FDCWD, FILES, NUMBERS, Last
from cluster.engine.tracing.threads import SCRATCH_BYTES, Call, Thread, error
from cluster.engine.tracing.translated_view import TranslatedView
from cluster.engine.tracing.views import DELETED, Target, real_path

_SCRIPT = re.compile(rb"#![ \t]*([^ \t\n\0]+)([^\n\0]*)")
_SCRIPT_LINE_BYTES, _SCRIPTS_MAX = 255, 5
_AT_PHDR, _AT_PHNUM, _AT_BASE, _AT_ENTRY, _AT_EXECFN = 3, 5, 7, 9, 31
_FIXED, _FIXED_NOREPLACE, _NORESERVE = 0x10, 0x100000, 0x4000
_ANONYMOUS = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS
_ALL_SIGNALS = 2**64 - 1


class _Plan(NamedTuple):
    name: bytes
    """The path that the caller gave."""
    path: bytes
    program: elf.Program
    linker: elf.Program | None
    content: bytes | None
    """The bytes of a program that has no path, such as a memfd, which the exec may close."""


def execute(view: TranslatedView, call: Call) -> None:
    thread, arguments_at = call.thread, FILES[call.name].following
    target = view.locate(call)
    name = thread.read_string(call.arguments[arguments_at - 1])
    if call.name == "execveat" and call.integer(0) != AT_FDCWD and not name.startswith(b"/"):
        name = (b"/dev/fd/%d/%s" % (call.integer(0), name)).rstrip(b"/")
    words, scripts = [name], 0
    while not isinstance(program := _inspect(target), elf.Program):
        if (scripts := scripts + 1) > _SCRIPTS_MAX:
            raise error(errno.ELOOP)
        words[:0] = program
        target = view.resolve(thread, AT_FDCWD, words[0], Last.FOLLOW)
    plan = _Plan(name, real_path(target), program, None, None)
    if program.interpreter:
        if plan.path.endswith(DELETED):
            with open(target.path, "rb") as file:
                plan = plan._replace(content=file.read())
        target = view.resolve(thread, AT_FDCWD, program.interpreter, Last.FOLLOW)
        if not isinstance(linker := _inspect(target), elf.Program):
            raise error(errno.ELIBBAD)
        plan = plan._replace(linker=linker)
    # Leading slashes leave room to overwrite the kernel's copy of this path with the name.
    padded_path = os.path.join(b"/proc", target.path).rjust(len(name), b"/")
    call.replaced[arguments_at - 1] = call.push(padded_path)
    if scripts:
        original = call.arguments[arguments_at]
        rest = [*takewhile(bool, _read_words(thread, original))][1:] if original else []
        pointers = [*map(call.push, words), *rest, 0]
        call.replaced[arguments_at] = struct.pack(f"{len(pointers)}Q", *pointers)

    def start_loading(replaced: Thread) -> None:
        replaced.process.program = plan.path
        replaced.loading = _Loader(replaced, plan).run()

    call.on_exec = start_loading


def _inspect(target: Target) -> elf.Program | list[bytes]:
    """Return a program's headers, or a script's interpreter with its optional argument."""
    mode = os.stat(target.path, follow_symlinks=target.follows).st_mode
    if not stat.S_ISREG(mode) or not os.access(target.path, os.X_OK):
        raise error(errno.ELOOP if stat.S_ISLNK(mode) else errno.EACCES)
    with open(target.path, "rb", buffering=0) as file:
        if script := _SCRIPT.match(file.read(_SCRIPT_LINE_BYTES)):
            return [word for word in (script[1], script[2].strip(b" \t")) if word]
        return elf.read(file.fileno())


def _read_words(thread: Thread, address: int) -> Iterator[int]:
    while len(data := thread.read_up_to(address, mmap.PAGESIZE)) >= 8:
        words = struct.unpack_from(f"{len(data) // 8}Q", data)
        yield from words
        address += 8 * len(words)
    raise error(errno.EFAULT)


def _page_start(address: int) -> int:
    return address - address % mmap.PAGESIZE


def _page_end(address: int) -> int:
    return _page_start(address + mmap.PAGESIZE - 1)


class _Loader:
    """Makes a new process execute system calls. Each `yield` waits for the thread's next stop."""

    def __init__(self, thread: Thread, plan: _Plan) -> None:
        self._thread, self._plan = thread, plan
        self._initial = ptrace.Registers(thread.id)

    def run(self) -> Iterator[None]:
        thread, plan = self._thread, self._plan
        self._initial.load()
        thread.registers.load()
        entry = self._initial.values[ptrace.COUNTER]
        code, mask = thread.read(entry, 8), ptrace.swap_signal_mask(thread.id, _ALL_SIGNALS)
        ptrace.write_code(thread.id, entry, ptrace.SYSCALL_INSTRUCTION)

        writable = mmap.PROT_READ | mmap.PROT_WRITE
        scratch = yield from self._call(
            "mmap", 0, SCRATCH_BYTES, writable, _ANONYMOUS | _NORESERVE, -1, 0
        )
        thread.process.scratch = scratch
        thread.write(scratch, plan.name + b"\0" + plan.path + b"\0")
        yield from self._call("prctl", linux.PR_SET_NAME, scratch + plan.name.rfind(b"/") + 1)
        vector: dict[int, int] = {}
        if plan.linker is not None:
            base = yield from self._map_program(scratch + len(plan.name) + 1)
            vector |= {
                _AT_PHDR: base + plan.program.headers_address,
                _AT_PHNUM: plan.program.header_count,
                _AT_ENTRY: base + plan.program.entry,
                _AT_BASE: entry - plan.linker.entry,
            }
        self._update_auxiliary_vector(vector)

        ptrace.write_code(thread.id, entry, code)
        ptrace.swap_signal_mask(thread.id, mask)
        self._initial.store()

    def _call(self, name: str, *arguments: int) -> Generator[None, None, int]:
        registers = self._thread.registers
        registers.values[ptrace.COUNTER] = self._initial.values[ptrace.COUNTER]
        registers.values[ptrace.NEXT_NUMBER] = NUMBERS[name]
        for index, value in zip(ptrace.ARGUMENTS, arguments, strict=False):
            registers.values[index] = value
        registers.store()
        yield  # The thread enters the call,
        yield  # and returns from it.
        registers.load()
        result: int = registers.values[ptrace.RESULT]
        if result < 0 and name != "prctl":  # A seccomp profile may forbid setting the name.
            raise error(-result)
        return result

    def _map_program(self, path_address: int) -> Generator[None, None, int]:
        """Map the program's segments, and return their distance from the addresses in the file."""
        program = self._plan.program
        start = _page_start(min(each.address for each in program.segments))
        size = max(each.address + each.memory_bytes for each in program.segments) - start
        place, flags = (0, 0) if program.is_relocatable else (start, _FIXED_NOREPLACE)
        base = (yield from self._call("mmap", place, size, 0, _ANONYMOUS | flags, -1, 0)) - start
        segments = [each._replace(address=base + each.address) for each in program.segments]
        if (content := self._plan.content) is not None:
            for segment in segments:
                yield from self._map_segment(segment._replace(file_bytes=0), -1)
                self._thread.write(segment.address, content[segment.offset :][: segment.file_bytes])
            return base
        flags = os.O_RDONLY | handover.MARK  # The path is the host's, so the listener must pass it.
        file = yield from self._call("openat", AT_FDCWD, path_address, flags)
        for segment in segments:
            yield from self._map_segment(segment, file)
        yield from self._call("close", file)
        return base

    def _map_segment(self, segment: elf.Segment, file: int) -> Iterator[None]:
        start, protection = _page_start(segment.address), segment.protection
        if segment.file_bytes:
            end, offset = segment.address + segment.file_bytes, _page_start(segment.offset)
            yield from self._call(
                "mmap", start, end - start, protection, mmap.MAP_PRIVATE | _FIXED, file, offset
            )
            start = _page_end(end)
            if segment.memory_bytes > segment.file_bytes:
                self._thread.write(end, bytes(start - end))
        if (size := segment.address + segment.memory_bytes - start) > 0:
            yield from self._call("mmap", start, size, protection, _ANONYMOUS | _FIXED, -1, 0)

    def _update_auxiliary_vector(self, values: dict[int, int]) -> None:
        """The vector follows the argument count and the lists of arguments and variables."""
        address = self._initial.values[ptrace.STACK] + 8
        words = _read_words(self._thread, address)
        for _ in range(2):
            address += 8 * (len([*takewhile(bool, words)]) + 1)
        vector = []
        while key := next(words):
            value = next(words)
            if key == _AT_EXECFN:
                # The vector in /proc/self/auxv cannot be changed, but points to the same string.
                self._thread.write(value, self._plan.name + b"\0")
            vector += [key, values.get(key, value)]
        self._thread.write(address, struct.pack(f"{len(vector)}Q", *vector))
