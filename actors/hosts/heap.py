"""Prepares the heap of a process whose forked children should share its pages.

Imports leave small free blocks in almost every page. Allocators use those blocks first, so a child
would copy a whole page for each of its first few thousand allocations. Filling the blocks before
the fork wastes less than 1 MB once, and saves about 4 MB in each child.
"""

from __future__ import annotations

import ctypes
import gc

_BLOCK_SIZES = range(1032, 23, -16)
"""glibc keeps a separate list of free blocks for each of these sizes."""
_FILL_BYTES_MAX = 4 << 20
"""The limit for each size, in case another allocator replaces glibc's."""


def seal() -> None:
    """Keep later allocations and garbage collections out of the pages that are in use."""
    gc.freeze()
    libc = ctypes.CDLL(None)
    libc.malloc.restype = libc.sbrk.restype = ctypes.c_size_t
    heap_end = libc.sbrk(ctypes.c_ssize_t(0))
    for size in _BLOCK_SIZES:
        for _ in range(_FILL_BYTES_MAX // size):
            if libc.malloc(ctypes.c_size_t(size)) >= heap_end:
                break
