"""Disables our overrides of PySyncObj in simulations. A production member cannot enable this."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Iterable, Iterator

from raftstore.raft.overrides import Guarded

OVERRIDES: dict[str, type] = {override.__name__: override for override in Guarded.__bases__}
FORMER_NAMES = {"ErrorsAreResults": "StopOnApplyError"}


@contextlib.contextmanager
def without(names: Iterable[str]) -> Iterator[None]:
    """Disable the named overrides during the `with` block, restoring PySyncObj's own behaviour."""
    removed = [
        (OVERRIDES[name], method, function)
        for name in {FORMER_NAMES.get(name, name) for name in names}
        for method, function in vars(OVERRIDES[name]).items()
        if inspect.isfunction(function)
    ]
    for override, method, _ in removed:
        delattr(override, method)
    try:
        yield
    finally:
        for override, method, function in removed:
            setattr(override, method, function)
