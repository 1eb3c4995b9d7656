"""Compare raykube's API server with a kube-apiserver that runs without controllers."""

from __future__ import annotations

import argparse
import contextlib
import itertools
import secrets
import signal
import sys
import tempfile
import threading
from concurrent import futures
from pathlib import Path

from fuzz.differential import workflows
from fuzz.differential.runner import Results, Runner, Server, SetupError
from unit.apiserver.api_fixture import RunningApi
from unit.apiserver.webhook_fixture import WebhookServer

_GATES = {"MaxUnavailableStatefulSet": False}  # Upstream's default.
_ASPECTS = ("outcome", "object", "managedFields", "write", "status", "cause", "warning", "wording")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("scripts/fuzz differential", description=__doc__)
    parser.add_argument("--peer", required=True, metavar="KUBECONFIG", help="of an administrator")
    parser.add_argument("--requests", type=int, default=10_000, help="how many to compare")
    parser.add_argument("--jobs", type=int, default=8, help="concurrent scenarios")
    parser.add_argument("--seed", type=int, help="of the first scenario (default: random)")
    parser.add_argument("--replay", type=int, nargs="+", metavar="SEED", help="show these in full")
    parser.add_argument("--kind", nargs="+", help="only scenarios of these kinds")
    parser.add_argument("--wording", action="store_true", help="also fail on different messages")
    names = [*workflows.WORKFLOWS]
    parser.add_argument(
        "--workflow", nargs="+", choices=names, help="run these instead of scenarios"
    )
    parser.add_argument("--rounds", type=int, default=20, help="seeds for each workflow")
    return parser.parse_args()


def report(results: Results, *, wording: bool) -> int:
    """Print each group with its shortest example, and return the number of failed requests."""
    findings = sorted(
        results.findings.items(),
        key=lambda item: (_ASPECTS.index(item[1].difference.aspect), item[0]),
    )
    for group, finding in findings:
        difference = finding.difference
        if wording or difference.aspect != "wording":
            print(f"\n{group}: {finding.count} requests, --replay {finding.seed}")
            print(*(f"  {line}" for line in finding.reproduction), sep="\n")
            print(f"  at:     {difference.kind} {difference.place}")
            print(f"  ours:   {difference.ours}\n  peer:   {difference.peer}")
    print(f"\n{results.requests} requests, of which the peer accepted {results.accepted}")
    print(f"exempted: {results.exempted} requests ({results.exempted / results.requests:.1%})")
    for name, count in results.explained.most_common():
        print(f"known, {name}: {count}")
    for aspect in _ASPECTS:
        groups = sum(finding.difference.aspect == aspect for _, finding in findings)
        print(f"different {aspect}: {results.unexplained[aspect]} requests in {groups} groups")
    return results.unexplained.total() - (0 if wording else results.unexplained["wording"])


def run(runner: Runner, arguments: argparse.Namespace) -> None:
    first = secrets.randbelow(10**9) if arguments.seed is None else arguments.seed
    if unknown := set(arguments.kind or ()) - runner.kind_names:
        raise SetupError(f"unknown kinds {sorted(unknown)}; known: {sorted(runner.kind_names)}")
    if not arguments.replay:
        print(f"first seed: {first}", flush=True)
    seeds, stopping = iter(arguments.replay or itertools.count(first)), threading.Event()

    def work() -> None:
        for seed in seeds:
            if stopping.is_set() or runner.results.requests >= arguments.requests:
                break
            if not arguments.kind or runner.kind_of(seed).name in arguments.kind:
                runner.run(seed)

    jobs = 1 if arguments.replay else arguments.jobs
    with runner.prepared(), futures.ThreadPoolExecutor(jobs) as pool:
        workers = [pool.submit(work) for _ in range(jobs)]
        with contextlib.suppress(KeyboardInterrupt):
            futures.wait(workers, return_when=futures.FIRST_EXCEPTION)
        stopping.set()
        for worker in workers:
            worker.result()


def run_workflows(runner: Runner, hooks: WebhookServer, arguments: argparse.Namespace) -> bool:
    """Print the first differences of each run, and return whether there were any."""
    first = secrets.randbelow(10**9) if arguments.seed is None else arguments.seed
    has_failed = False
    for name in arguments.workflow:
        total = failed = 0
        for seed in range(first, first + (1 if name == "permissions" else arguments.rounds)):
            count, differences = workflows.compare(
                name, seed, runner.servers, runner.namespace, hooks
            )
            total, failed = total + count, failed + len(differences)
            for text in differences[: None if name == "permissions" else 1]:
                print(f"{name}, --seed {seed}: {text}")
        print(f"{name}, from seed {first}: {failed} of {total} observations differ", flush=True)
        has_failed |= bool(failed)
    return has_failed


def main() -> int:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Clean up and report.
    with contextlib.ExitStack() as stack:
        peer = stack.enter_context(contextlib.closing(Server(arguments.peer)))
        print(f"the peer is Kubernetes {peer.version()}; raykube follows 1.36", flush=True)
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        api = RunningApi(directory, service_cidr=str(peer.service_network()), feature_gates=_GATES)
        stack.callback(api.close)
        ours = stack.enter_context(contextlib.closing(Server(api.kubeconfig)))
        runner = Runner(ours, peer, verbose=bool(arguments.replay))
        if arguments.workflow:
            with runner.prepared(), contextlib.closing(WebhookServer(api.authority)) as hooks:
                return int(run_workflows(runner, hooks, arguments))
        try:
            run(runner, arguments)
        finally:
            failed = runner.results.requests and report(runner.results, wording=arguments.wording)
    return 1 if failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (OSError, SetupError) as error:
        sys.exit(f"differential fuzzing failed: {error}")
