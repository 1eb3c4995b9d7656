"""The command `scripts/fuzz scheduler`."""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import shutil
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from fuzz.scheduler import recording, replay
from fuzz.scheduler.recording import Step
from fuzz.scheduler.upstream import Upstream

from actors.seams import system_seams
from cluster.client import Client, ClientConfig

_FAULTS = {"restart": "restarts", "lose": "lost nodes", "refuse": "steps with refused writes"}


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "scripts/fuzz scheduler",
        description="Compare with kube-scheduler, or without --peer with its recordings.",
    )
    parser.add_argument(
        "--peer",
        metavar="KUBECONFIG",
        help="a disposable kube-apiserver without nodes, controllers or a scheduler",
    )
    parser.add_argument("--kube-scheduler", default="kube-scheduler", metavar="PROGRAM")
    parser.add_argument("--seeds", type=_seeds, metavar="FIRST..LAST", help="default: random seeds")
    parser.add_argument("--record", action="store_true", help="save upstream's results for CI")
    options = parser.parse_args()
    if options.peer and not shutil.which(options.kube_scheduler):
        parser.error(f"{options.kube_scheduler} not found; give its path with --kube-scheduler")
    if not options.peer and (options.record or set(options.seeds or ()) - set(recording.seeds())):
        parser.error("--record and seeds without a recording need --peer")
    return options


def _seeds(text: str) -> range:
    first, _, last = text.partition("..")
    return range(int(first), int(last or first) + 1)


async def _play_upstream(options: argparse.Namespace, seed: int) -> list[Step]:
    client = Client(ClientConfig.from_kubeconfig(options.peer), system_seams())
    try:
        for resource in ("nodes", "pods"):
            if (await client.list(resource, limit=1))["items"]:
                sys.exit(f"the peer has {resource}; use an empty, disposable kube-apiserver")
        with tempfile.TemporaryDirectory() as directory:
            kubeconfig = os.path.abspath(options.peer)
            return await Upstream(client, options.kube_scheduler, kubeconfig, Path(directory)).play(
                seed
            )
    finally:
        await client.close()


def _tally(steps: Sequence[Step]) -> Iterator[str]:
    for step in steps:
        states = step.changes.values()
        yield from ("decisions" for state in states if state.startswith(("bound", "nominated")))
        if step.changes.get(step.action.split()[-1], "").startswith("pending:"):
            yield "decisions"  # Repeated rejections of a pod are compared, but not counted.
        yield from ("with scores" for _ in step.scores)
        if "preempted" in states:
            yield "preemptions"
        if fault := _FAULTS.get(step.action.split()[0]):
            yield fault


def main() -> int:
    options, first = _parse_arguments(), random.randrange(10**6)
    seeds = options.seeds or (range(first, first + 12) if options.peer else recording.seeds())
    counts: Counter[str] = Counter()
    for seed in seeds:
        steps = asyncio.run(_play_upstream(options, seed)) if options.peer else recording.load(seed)
        if options.record:
            recording.save(seed, steps)
        try:
            replay.compare(seed, steps)
        except replay.Difference as difference:
            print(f"seed {seed} differs: {difference}", flush=True)
        else:
            print(f"seed {seed}: {len(steps)} steps agree", flush=True)
            counts.update(["scenarios", *_tally(steps)])
    agreed = counts.pop("scenarios", 0)
    details = ", ".join(f"{count} {name}" for name, count in counts.most_common())
    print(f"{agreed} of {len(seeds)} scenarios agree: {details}")
    return int(agreed < len(seeds))


if __name__ == "__main__":
    sys.exit(main())
