"""Parses Python sources safely in processes that run other threads.

Up to Python 3.11, the AST depth count is corrupted if the garbage collector lets another thread
parse meanwhile: "AST constructor recursion depth mismatch" (python/cpython#106905).
"""

from __future__ import annotations

import ast
import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def no_garbage_collection() -> Iterator[None]:
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


def tree(source: str) -> ast.Module:
    with no_garbage_collection():
        return ast.parse(source)
