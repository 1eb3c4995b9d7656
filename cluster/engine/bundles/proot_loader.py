"""Works around the heap corruption of proot 5.1, which Debian and Ubuntu ship. Performs no I/O.

proot emulates brk. After posix_spawn, popen or system, version 5.1 uses one heap record for both
processes, so either of them can crash. proot stops emulating brk for a program whose first call
sets the break successfully, so a few instructions in front of its loader make that call.
"""

from __future__ import annotations

import struct

_MACHINE_AT, _ENTRY_AT, _SEGMENT_COUNT_AT = 18, 24, 56
_X86_64, _LOADED, _EXECUTABLE, _PAGE_BYTES = 62, 1, 1, 4096
_SEGMENT = struct.Struct("<IIQQQQQQ")
_PROLOGUE = bytes.fromhex(
    "57"  # push rdi, which is the loader's argument
    "bf01000000"  # mov edi, 1: an invalid break, for which the kernel returns the current one
    "b80c000000 0f05"  # brk
    "4889c7"  # mov rdi, rax
    "b80c000000 0f05"  # brk
    "5f"  # pop rdi
    "e9"  # jmp, followed by the distance to the original entry point
)


def with_native_heap(loader: bytes) -> bytes:
    """Return the loader with the prologue appended to its code segment. Raises OSError."""
    entry, table = struct.unpack_from("<QQ", loader, _ENTRY_AT)
    for index in range(loader[_SEGMENT_COUNT_AT] if loader[_MACHINE_AT] == _X86_64 else 0):
        at = table + index * _SEGMENT.size
        kind, flags, offset, address, _, size, _, _ = _SEGMENT.unpack_from(loader, at)
        if kind != _LOADED or not flags & _EXECUTABLE:
            continue
        distance = entry - (address + size + len(_PROLOGUE) + 4)
        code = loader[offset : offset + size] + _PROLOGUE + struct.pack("<i", distance)
        # The longer segment moves to the end of the file, at the same offset within a page.
        result = bytearray(loader + bytes((offset - len(loader)) % _PAGE_BYTES))
        sizes = len(code), len(code), _PAGE_BYTES
        _SEGMENT.pack_into(result, at, kind, flags, len(result), address, address, *sizes)
        struct.pack_into("<Q", result, _ENTRY_AT, address + size)
        return bytes(result + code)
    raise OSError("proot 5.1 works only on x86-64: install proot 5.4 or newer")
