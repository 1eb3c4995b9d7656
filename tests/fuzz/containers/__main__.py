"""Run generated pods on raykube and on upstream's kubelet with containerd, and compare them.

This needs root, and the programs of `scripts/with-peer`. If the first argument is `layers` or
`registries`, generated images or registry responses are compared instead.
"""

from __future__ import annotations

import argparse
import json
import random
import sys
from collections import Counter

from fuzz.containers import clusters, comparison, pods
from fuzz.containers.comparison import Results

_SHOWN_MAX = 50


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/fuzz containers", description=__doc__)
    parser.add_argument("--pods", type=int, default=300, help="the number of pods (default: 300)")
    parser.add_argument("--seed", type=int, help="the first pod's seed (default: random)")
    parser.add_argument("--mode", action="append", choices=clusters.MODES, help="default: root")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--record", action="store_true", help="save upstream's results for CI")
    action.add_argument("--recorded", action="store_true", help="use them instead of a peer")
    action.add_argument("--show", action="store_true", help="print the pods and exit")
    options = parser.parse_args()
    if options.pods < 1:
        parser.error("--pods must be at least 1")
    if options.seed is None:
        options.seed = 0 if options.record or options.recorded else random.randrange(10**6)
    return options


def _agrees(mode: str, upstream: Results, *, is_same_host: bool) -> bool:
    raykube = comparison.results_of(clusters.run_raykube_with_programs(mode, [*upstream]))
    if not (is_same_host and mode == "root"):
        upstream, raykube = comparison.portable(upstream), comparison.portable(raykube)
    differences = comparison.compare(mode, upstream, raykube)
    bugs = [each for each in differences if not each.cause]
    for each in bugs[:_SHOWN_MAX]:
        print(each)
    for cause, count in Counter(each.cause for each in differences if each.cause).items():
        print(f"{mode}: {count} differences without {cause}")
    agreeing = len(upstream) - len({each.seed for each in bugs})
    fact_count = sum(map(len, upstream.values()))
    print(f"{mode}: {agreeing} of {len(upstream)} pods agree, on {fact_count} facts", flush=True)
    if bugs:
        print(f"To repeat a pod: scripts/fuzz containers --mode {mode} --pods 1 --seed SEED")
    return not bugs


def main() -> int:
    options = _parse_options()
    seeds = range(options.seed, options.seed + options.pods)
    if options.show:
        for seed in seeds:
            print(json.dumps(pods.generate(seed).pod, indent=2))
        return 0
    print(f"seeds {seeds[0]} to {seeds[-1]}", flush=True)
    if options.recorded:
        saved = comparison.recorded()
        if not saved.keys() >= set(seeds):
            sys.exit(f"only the seeds {min(saved)} to {max(saved)} are recorded: change --pods")
        upstream = {seed: saved[seed] for seed in seeds}
    else:
        session = clusters.run_upstream(seeds)
        print("upstream:", session["host"]["versions"], flush=True)
        upstream = comparison.results_of(session)
        if options.record:
            comparison.record(comparison.portable(upstream), session["host"]["versions"])
    modes = options.mode or ["root"]
    verdicts = [_agrees(mode, upstream, is_same_host=not options.recorded) for mode in modes]
    return 0 if all(verdicts) else 1


if __name__ == "__main__":
    sys.exit(main())
