"""Reads the parts of a 64-bit ELF program that are needed to load it."""

from __future__ import annotations

import errno
import mmap
import os
import struct
from typing import NamedTuple

from cluster.engine.tracing.ptrace import IS_X86
from cluster.engine.tracing.threads import PATH_BYTES_MAX, error

_HEADER, _SEGMENT = struct.Struct("<5s11xHH4xQQ14xHH"), struct.Struct("<IIQQ8xQQ8x")
_NATIVE = b"\x7fELF\x02", 62 if IS_X86 else 183, _SEGMENT.size
_RELOCATABLE, _LOADED, _INTERPRETER = 3, 1, 3
_PROTECTIONS = {4: mmap.PROT_READ, 2: mmap.PROT_WRITE, 1: mmap.PROT_EXEC}


class Segment(NamedTuple):
    kind: int
    flags: int
    offset: int
    address: int
    file_bytes: int
    memory_bytes: int

    @property
    def protection(self) -> int:
        return sum(protection for flag, protection in _PROTECTIONS.items() if self.flags & flag)


class Program(NamedTuple):
    is_relocatable: bool
    entry: int
    headers_address: int
    header_count: int
    segments: list[Segment]
    interpreter: bytes
    """The dynamic linker, or b"" for a static program."""


def read(file: int) -> Program:
    """Raises OSError, with ENOEXEC for a file that is no program for this host."""
    try:
        magic, kind, machine, entry, table, size, count = _HEADER.unpack(
            os.pread(file, _HEADER.size, 0)
        )
        if (magic, machine, size) != _NATIVE:
            raise error(errno.ENOEXEC)
        headers = [*map(Segment._make, _SEGMENT.iter_unpack(os.pread(file, size * count, table)))]
        segments = [each for each in headers if each.kind == _LOADED]
        containing = [each for each in segments if 0 <= table - each.offset < each.file_bytes]
        holder = (containing or segments)[0]
        names = [
            os.pread(file, PATH_BYTES_MAX, h.offset) for h in headers if h.kind == _INTERPRETER
        ]
    except (struct.error, IndexError, OverflowError):
        raise error(errno.ENOEXEC) from None
    interpreter = names[0].partition(b"\0")[0] if names else b""
    address = holder.address + table - holder.offset
    return Program(kind == _RELOCATABLE, entry, address, count, segments, interpreter)
