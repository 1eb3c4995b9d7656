"""Patches the vDSO of an x86-64 process, so that the process reads a shifted clock.

The kernel maps the vDSO into every process, and libc and Go call it to read the time. A write
through /proc/PID/mem gives the process a private copy of the page. The patch puts replacement
functions into the unused end of the vDSO, and a jump to them at the start of the originals.
"""

from __future__ import annotations

import ctypes
import os
import struct
from collections.abc import Sequence
from typing import NamedTuple

CLOCKS = (
    "CLOCK_REALTIME", "CLOCK_MONOTONIC", "CLOCK_PROCESS_CPUTIME_ID", "CLOCK_THREAD_CPUTIME_ID",
    "CLOCK_MONOTONIC_RAW", "CLOCK_REALTIME_COARSE", "CLOCK_MONOTONIC_COARSE", "CLOCK_BOOTTIME",
    "CLOCK_REALTIME_ALARM", "CLOCK_BOOTTIME_ALARM",
)  # fmt: skip
"""In the order of the kernel's clock IDs."""

_CODE = bytes.fromhex(
    # 0x00 clock_gettime(edi: clock, rsi: timespec)
    "b8e4000000 0f05"  # mov eax, 228; syscall
    "85c0 7548"  # test eax, eax; jnz 0x53
    "89ff 83ff09 7741"  # mov edi, edi; cmp edi, 9; ja 0x53
    "488d0d8d000000 488b0cf9 e334"  # lea rcx, [offsets]; mov rcx, [rcx+rdi*8]; jrcxz 0x53
    "48690600ca9a3b 48034608"  # imul rax, [rsi], 10**9; add rax, [rsi+8]
    "4801c8 7902 31c0"  # add rax, rcx; jns 0x31; xor eax, eax
    "31d2 b900ca9a3b 48f7f1"  # 0x31: xor edx, edx; mov ecx, 10**9; div rcx
    "488906 48895608"  # mov [rsi], rax; mov [rsi+8], rdx
    "488b0555000000"  # mov rax, [tally]
    "f00fab7804 f0ff00"  # lock bts dword [rax+4], edi; lock inc dword [rax]
    "31c0 c3"  # xor eax, eax; 0x53: ret
    # 0x54 gettimeofday(rdi: timeval, rsi: timezone)
    "b860000000 0f05"  # mov eax, 96; syscall
    "85c0 7523 4885ff 741e"  # test eax, eax; jnz 0x82; test rdi, rdi; jz 0x82
    "4889fe 31ff e892ffffff"  # mov rsi, rdi; xor edi, edi; call clock_gettime
    "488b4608 31d2 b9e8030000 48f7f1"  # mov rax, [rsi+8]; xor edx, edx; mov ecx, 1000; div rcx
    "48894608 31c0 c3"  # mov [rsi+8], rax; xor eax, eax; 0x82: ret
    # 0x83 time(rdi: time_t)
    "57 4883ec10"  # push rdi; sub rsp, 16
    "4889e6 31ff e86effffff"  # mov rsi, rsp; xor edi, edi; call clock_gettime
    "58 59 5f"  # pop rax; pop rcx; pop rdi
    "4885ff 7403 488907 c3"  # test rdi, rdi; jz 0x9d; mov [rdi], rax; 0x9d: ret
)
_REPLACEMENTS = {"__vdso_clock_gettime": 0x00, "__vdso_gettimeofday": 0x54, "__vdso_time": 0x83}
_DATA = struct.Struct(f"<Q{len(CLOCKS)}q")
"""Follows the code: `tally`, the address of the counter, and `offsets`, in nanoseconds."""
_TALLY = struct.Struct("<II")
"""The number of shifted readings, and a bit for each clock that was read. It is stored in the last
word of the main stack, which the kernel leaves unused."""
_JUMP = struct.Struct("<Bi")
_JUMP_OPCODE = 0xE9
_HEADER_BYTES = 64
_PT_LOAD = 1


class Layout(NamedTuple):
    """The layout of this kernel's vDSO. Offsets are relative to the start of the vDSO."""

    image: bytes
    jumps: dict[int, bytes]
    code_at: int


def layout() -> Layout:
    """Analyze this process's own vDSO. Raises OSError if it cannot be patched."""
    if (machine := os.uname().machine) != "x86_64":
        raise OSError(f"only x86_64 is supported, not {machine}")
    if (mapping := _mappings("self").get("[vdso]")) is None:
        raise OSError("the kernel provides no vDSO")
    image = ctypes.string_at(mapping.start, len(mapping))
    code_at = len(image) - len(_CODE) - _DATA.size
    if code_at < _loaded_size(image):
        raise OSError("this kernel's vDSO has no room for the patch")
    library, jumps = ctypes.CDLL("linux-vdso.so.1"), {}
    for name, replacement in _REPLACEMENTS.items():
        entry = (ctypes.cast(library[name], ctypes.c_void_p).value or 0) - mapping.start
        jumps[entry] = _JUMP.pack(_JUMP_OPCODE, code_at + replacement - entry - _JUMP.size)
    return Layout(image, jumps, code_at)


def _loaded_size(image: bytes) -> int:
    start, size, count = struct.unpack_from("<Q14xHH", image, 32)
    headers = (struct.unpack_from("<I4xQ16xQ", image, start + i * size) for i in range(count))
    return int(max(offset + length for kind, offset, length in headers if kind == _PT_LOAD))


def _mappings(process: int | str) -> dict[str, range]:
    found = {}
    with open(f"/proc/{process}/maps", encoding="utf-8", errors="replace") as file:
        for fields in (line.split() for line in file if line.endswith("]\n")):
            start, end = fields[0].split("-")
            found[fields[5]] = range(int(start, 16), int(end, 16))
    return found


class Vdso:
    """Accesses the vDSO of another process. Methods raise OSError.

    The object becomes invalid when the process executes a new program.
    """

    def __init__(self, pid: int, known: Layout) -> None:
        self._path, self._layout = f"/proc/{pid}/mem", known
        mappings = _mappings(pid)
        if not {"[vdso]", "[stack]"} <= mappings.keys():
            raise OSError("the process has no vDSO")
        self._start, self._tally = mappings["[vdso]"].start, mappings["[stack]"].stop - _TALLY.size
        if self._read(self._start, _HEADER_BYTES) != known.image[:_HEADER_BYTES]:
            raise OSError("the process is not a 64-bit program")

    def is_patched(self) -> bool:
        jumps = self._layout.jumps.items()
        return any(self._read(self._start + entry, _JUMP.size) == jump for entry, jump in jumps)

    def is_inside_jump(self, address: int) -> bool:
        """Whether an address is in the middle of a jump instruction that the patch would write.

        A thread that resumed at such an address would execute half of the instruction.
        """
        return any(0 < address - self._start - entry < _JUMP.size for entry in self._layout.jumps)

    def patch(self, offsets_ns: Sequence[int]) -> None:
        """Install the patch with these clock offsets. All threads must already be stopped."""
        self._write(self._tally, bytes(_TALLY.size))
        code = _CODE + _DATA.pack(self._tally, *offsets_ns)
        self._write(self._start + self._layout.code_at, code)
        for entry, jump in self._layout.jumps.items():
            self._write(self._start + entry, jump)

    def restore(self) -> None:
        """Remove the patch's jumps. The replacement code stays, as a thread may be executing it."""
        for entry in self._layout.jumps:
            self._write(self._start + entry, self._layout.image[entry : entry + _JUMP.size])

    def take_readings(self) -> tuple[int, set[str]]:
        """Return how many shifted clock reads occurred since the last call, and on which clocks."""
        count, bits = _TALLY.unpack(self._read(self._tally, _TALLY.size))
        if count:
            self._write(self._tally, bytes(_TALLY.size))
        return count, {name for number, name in enumerate(CLOCKS) if bits >> number & 1}

    def _read(self, address: int, size: int) -> bytes:
        with open(self._path, "r+b", buffering=0) as memory:
            if len(data := os.pread(memory.fileno(), size, address)) < size:
                raise ProcessLookupError("the process has exited")
            return data

    def _write(self, address: int, data: bytes) -> None:
        with open(self._path, "r+b", buffering=0) as memory:
            os.pwrite(memory.fileno(), data, address)
