"""Compare raykube's controllers with kube-controller-manager, which this command starts and kills.

The peer is a disposable kube-apiserver on this host, without controllers, a scheduler or kubelets.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import secrets
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

from fuzz.controllers import nodes, recordings, scenarios
from fuzz.controllers.peer import Peer
from fuzz.controllers.plane import simulate
from fuzz.controllers.stage import Transcript

from cluster.client import ClientError


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("scripts/fuzz controllers", description=__doc__)
    parser.add_argument("--peer", metavar="KUBECONFIG", help="without it, print our transcripts")
    parser.add_argument("--manager", default="kube-controller-manager", metavar="PROGRAM")
    parser.add_argument(
        "--log", type=Path, default=Path(os.devnull), help="for the manager's output"
    )
    parser.add_argument(
        "--family", nargs="+", choices=scenarios.FAMILIES, default=scenarios.FAMILIES
    )
    parser.add_argument(
        "--seed", type=int, default=secrets.randbelow(10**6), help="default: random"
    )
    parser.add_argument("--rounds", type=int, default=5, help="seeds for each family")
    parser.add_argument("--replay", nargs="+", metavar="NAME", help="scenarios such as job-7")
    parser.add_argument("--jobs", type=int, default=100, help="concurrent scenarios")
    parser.add_argument(
        "--record", action="store_true", help="keep the peer's complete transcripts"
    )
    arguments = parser.parse_args()
    for name in arguments.replay or ():
        if scenarios.family_of(name) not in (*scenarios.FAMILIES, "scripted"):
            parser.error(
                f"unknown scenario {name}: use FAMILY-SEED or a name in recorded/scripted.txt"
            )
    return arguments


def batches(ours: dict[str, Transcript], size: int) -> Iterator[list[str]]:
    """Group the scenarios. Those that lose a node are slow, and need heartbeats."""
    groups: dict[str | bool, list[str]] = {}
    for name, transcript in ours.items():
        key = name if scenarios.options_of(name).runs_alone else nodes.has_loss(transcript)
        groups.setdefault(key, []).append(name)
    for names in groups.values():
        yield from (names[start : start + size] for start in range(0, len(names), size))


async def compare(arguments: argparse.Namespace, ours: dict[str, Transcript]) -> list[str]:
    """Print the differences, and return the names of the scenarios that have any."""
    peer, different = Peer(arguments.peer, arguments.manager, arguments.log), []
    async with peer.running():
        for names in batches(ours, arguments.jobs):
            batch = {name: ours[name] for name in names}
            transcripts = await peer.play_all(batch)
            agreed = {name: steps for name, steps in transcripts.items() if steps == ours[name]}
            different += [name for name in batch if name not in agreed]
            if arguments.record:
                recordings.save(agreed)
    return different


def main() -> int:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stop the manager too.
    seeds = range(arguments.seed, arguments.seed + arguments.rounds)
    names = arguments.replay or [
        f"{family}-{seed}" for seed in seeds for family in arguments.family
    ]
    ours = {name: simulate(name) for name in names}
    if not arguments.peer:
        for name, transcript in ours.items():
            print(f"# {name}", *transcript, "", sep="\n")
        return 0
    different = asyncio.run(compare(arguments, ours))
    print(f"{len(ours) - len(different)} of {len(ours)} scenarios agree")
    if different:
        print("Races in the peer can cause a difference, so repeat with: --replay", *different)
    return 1 if different else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (OSError, ClientError) as error:
        sys.exit(f"comparing the controllers failed: {error}")
