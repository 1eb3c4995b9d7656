"""Runs a raykube command and interrupts it at a step: `FILE SIGNAL STEP ARGUMENTS...`.

Steps are counted from 0. They are the progress steps, each change of the recorded intents, the
creation of a supervisor, the move of a component, the stop of Ray, and the directory's removal.
STEP can also be the beginning of a step's title.
"""

from __future__ import annotations

import itertools
import os
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from actors import control, state_files
from actors.control import messages
from actors.hosts import ray_head
from cluster.cli.main import main
from cluster.compose import copies
from cluster.lifecycle import startup
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.progress import Progress

MARK = "interrupted at"


def interrupt_at(signal_name: str, step: str) -> None:
    numbers = itertools.count()

    def reach(title: str) -> None:
        if str(next(numbers)) == step or title.startswith(step):
            print(MARK, title, flush=True)
            os.kill(os.getpid(), signal.Signals[signal_name])
            time.sleep(60)

    def before(owner: Any, name: str, title: Callable[..., str]) -> None:
        original = getattr(owner, name)

        def wrapper(*arguments: Any, **options: Any) -> Any:
            if text := title(*arguments):
                reach(text)
            return original(*arguments, **options)

        setattr(owner, name, wrapper)

    def intents_change(path: Path, value: Any) -> str:
        return (
            f"intents {[str(each['operation']) for each in value]}"
            if Path(path).name == copies.OPERATIONS
            else ""
        )

    def watch_launch(*_arguments: Any) -> str:
        from actors.hosts import ray, ray_launch  # The command decides when Ray is imported.

        for module in (ray, ray_launch):
            before(module, "launch", lambda *_: "the supervisor's creation")
        return ""

    before(Progress, "step", lambda _self, title: title)
    before(state_files, "write_record", intents_change)
    before(startup, "save", watch_launch)
    before(control, "call", lambda _, request: "a move" * isinstance(request, messages.Replace))
    before(ray_head, "end", lambda *_: "the stop of Ray")
    before(clusters, "forget", lambda _: "the directory's removal")


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)  # Background jobs ignore it.
    interrupt_at(sys.argv.pop(1), sys.argv.pop(1))
    main()
