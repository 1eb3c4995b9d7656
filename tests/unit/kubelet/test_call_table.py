"""The tracer's system call numbers are those of libseccomp."""

from __future__ import annotations

import ctypes

import pytest

from cluster.engine.tracing import call_table


@pytest.mark.needs("runc")  # runc depends on libseccomp.
@pytest.mark.parametrize(("column", "architecture"), [(0, 0xC000003E), (1, 0xC00000B7)])
def test_the_numbers_match_libseccomp(column: int, architecture: int) -> None:
    resolve = ctypes.CDLL("libseccomp.so.2").seccomp_syscall_resolve_name_arch
    for name, numbers in call_table.BY_ARCHITECTURE.items():
        expected = max(resolve(ctypes.c_uint32(architecture), name.encode()), -1)
        is_newer_than_library = expected < 0 and numbers[0] == numbers[1] > 440
        assert numbers[column] == expected or is_newer_than_library, name
    assert call_table.FILES.keys() <= call_table.BY_ARCHITECTURE.keys()
