"""Calls the function of a `python` check: `python -m MODULE FILE:FUNCTION`.

The check runs in its own process so that it can be killed on timeout.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import runpy
import sys

NOT_LOADED = 125
"""The exit code if the function cannot be found, which is not a failure of the application."""


def problem(place: str) -> str | None:
    """Run the check and describe its failure, or return None if it passes."""
    file, _, name = place.rpartition(":")
    sys.path.insert(0, os.path.dirname(file))
    try:
        if (function := runpy.run_path(file).get(name)) is None:
            raise ImportError(f"{file} has no function {name}")
    except (FileNotFoundError, ImportError, SyntaxError) as error:
        print(error, file=sys.stderr)
        sys.exit(NOT_LOADED)
    result = function()
    if inspect.iscoroutine(result):
        result = asyncio.run(result)
    elif inspect.isgenerator(result) or inspect.isasyncgen(result):
        return f"{name} is a generator, so its body was not run; remove `yield`"
    return None if result is None or result else f"{name} returned {result!r}"


if __name__ == "__main__":
    sys.excepthook = lambda _kind, error, _traceback: print(repr(error), file=sys.stderr)
    sys.exit(problem(sys.argv[1]))
