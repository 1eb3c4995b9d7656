"""The options and help of `raykube chaos`. The implementation is in `chaos_commands`."""

from __future__ import annotations

import importlib
import math
import os
from pathlib import Path
from typing import Any

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import JUNIT, OUTPUT, REPORT, TEXT_OUTPUT, PerSecond, Seconds, of_cluster


def _run(verb: str, **options: Any) -> None:
    getattr(importlib.import_module("cluster.cli.experiments.chaos_commands"), verb)(**options)


@click.group(epilog=EXIT_CODES)
def chaos() -> None:
    """Inject faults, and check what survives.

    \b
    raykube chaos run store-leader-killed
    """


@chaos.command("run", epilog=EXIT_CODES)
@of_cluster
@click.argument("experiment")
@click.option(
    "--duration", metavar="DURATION", help="Override the experiment's duration: 90s, 10m."
)
@click.option("--writes", type=PerSecond(), help="Rate of acknowledged writes in the load: 50/s.")
@click.option("--seed", type=int, help="Select the same targets as an earlier run.")
@click.option("--dry-run", is_flag=True, help="Show the targets of each fault; inject nothing.")
@click.option("--baseline", is_flag=True, help="Run the load and the checks without the faults.")
@click.option("--repeat", type=click.IntRange(1, 1000), default=1, metavar="N",
              help="Run N times, with consecutive seeds. All runs must pass.")  # fmt: skip
@click.option("--prepare-volumes/--no-prepare-volumes", default=None,
              help="Restart the containers whose volumes a disk fault would otherwise miss. "
              "By default, ask on a terminal.")  # fmt: skip
@click.option("--caller", type=(int, str), hidden=True)  # A Python program's socket and command.
@REPORT
@JUNIT
@TEXT_OUTPUT
def run(**options: Any) -> None:
    """Run EXPERIMENT: a file, or a name from `raykube chaos list`.

    The run passes if every check held before the faults and holds after them, and every fault had
    an observed effect. Otherwise the exit code is 1. Faults expire even if this command is killed.
    """
    _run("run", **options)


_WRITTEN_TO_EXPERIMENTS = ("url", "fault", "max_outage", "stable_for")
"""The options of `explore` that an experiment file replaces."""
DEPENDENCY_FAULTS = ("crash", "down", "hang", "partition", "latency")


def _download_reader(context: click.Context, _path: click.Parameter, value: str | None) -> Any:
    """Download on the host, because a cluster's namespaces may have no route to the internet.

    The parameter must be eager, since `--name` runs the command again in those namespaces.
    """
    from cluster.lifecycle.hosts import reexec

    if value is not None and reexec.is_for_this_user() and not context.resilient_parsing:
        from cluster.cli.experiments.explored_application import download_reader
        from cluster.cli.progress import Progress

        download_reader(Path(value), Progress())
    return value


def _record_forwarding(context: click.Context, argument: click.Parameter, value: str) -> Any:
    """Read the variable now, because `of_cluster` removes it before the command runs."""
    from cluster.lifecycle.hosts.forwarding import FORWARDED

    context.meta["is_forwarded"] = FORWARDED in os.environ
    return _download_reader(context, argument, value)


@chaos.command("explore", epilog=EXIT_CODES)
@of_cluster
@click.argument("experiment", metavar="APPLICATION|EXPERIMENT", type=click.Path(exists=True),
                callback=_record_forwarding, is_eager=True)  # fmt: skip
@click.option("-f", "--manifests", type=click.Path(exists=True),
              callback=_download_reader, is_eager=True,
              help="The application of EXPERIMENT: a file, directory, kustomization or "
              "Helm chart.")  # fmt: skip
@click.option("-n", "--namespace", default="", help="A new namespace for objects that name none.")
@click.option("--url", multiple=True,
              help="A page that users need: http://SERVICE:PORT/PATH, or a published port of "
              "localhost. Repeatable. Default: the front pages.")  # fmt: skip
@click.option("--fault", multiple=True, type=click.Choice(DEPENDENCY_FAULTS),
              help="Try only this fault on the dependencies. Repeatable.")  # fmt: skip
@click.option("--max-outage", type=Seconds(), default="3s", show_default=True,
              help="A longer outage is a weak point of APPLICATION.")  # fmt: skip
@click.option(
    "--stable-for",
    type=Seconds(),
    default="15s",
    show_default=True,
    help="How long APPLICATION is watched after each recovery.",
)
@click.option("--replay", type=click.Path(exists=True, dir_okay=False),
              help="Start APPLICATION, and run only this saved experiment.")  # fmt: skip
@click.option("--seed", type=int, help="Draw the same schedules as an earlier exploration.")
@click.option("--budget", type=Seconds(), default="10m",
              help="Start no further trial after this time, except for repeats. With -f, the "
              "time also covers shrinking. Default: 10m with -f, else no limit.")  # fmt: skip
@click.option("--trials", type=click.IntRange(1), metavar="N", help="Also limit them to N trials.")
@click.option("--repeat", type=click.IntRange(0, 1000), default=3, metavar="N",
              help="Run each failure N more times, to count how often it recurs. "
              "Default: 3 with -f, else 1.")  # fmt: skip
@click.option("-j", "--jobs", type=click.IntRange(1, 256), metavar="N", is_eager=True,
              help="Run N trials at a time, each in a temporary cluster, on the hosts of the "
              "cluster's Ray. Default: one at a time, in the cluster itself.")  # fmt: skip
@click.option("--save", type=click.Path(writable=True),
              help="A new directory for the experiment files. With -f, the file to write, "
              "by default EXPERIMENT-SEED.yaml.")  # fmt: skip
@REPORT
@JUNIT
@TEXT_OUTPUT
def explore(**options: Any) -> None:
    """Find the faults that break an application.

    APPLICATION is a Compose file, a Helm chart or manifests. Each of its dependencies gets each
    fault, and a table shows the effect on users and the recovery time.

    With -f, search for a fault schedule that fails EXPERIMENT's checks and workloads, then shrink
    and save it. Its faults are the ones to draw from; without any, all that apply to its pods.

    Each trial creates the application's namespaces and deletes them, so they must not exist. The
    exit code is 1 if a trial failed or none passed.

    \b
    raykube chaos explore compose.yaml --url http://localhost:8000/cart
    """
    if options["manifests"] is None:
        _explore_dependencies(options)
        return
    _refuse_given(*_WRITTEN_TO_EXPERIMENTS, "replay", reason="-f")
    if not options["repeat"]:
        raise click.UsageError("with -f, --repeat must be at least 1")
    for name in (*_WRITTEN_TO_EXPERIMENTS, "replay"):
        del options[name]
    importlib.import_module("cluster.cli.experiments.explore").explore(**options)


def _is_given(option: str) -> bool:
    source = click.get_current_context().get_parameter_source(option)
    return source is not click.core.ParameterSource.DEFAULT


def _refuse_given(*options: str, reason: str) -> None:
    for option in filter(_is_given, options):
        raise click.UsageError(f"--{option.replace('_', '-')} cannot be combined with {reason}")


def _explore_dependencies(options: dict[str, Any]) -> None:
    if options["replay"]:
        unused = *_WRITTEN_TO_EXPERIMENTS, "budget", "trials", "repeat", "save", "jobs"
        _refuse_given(*unused, reason="--replay, which runs its file once")
    from cluster.cli.experiments import explore_dependencies  # It is slow to import.

    settings = explore_dependencies.Options(
        name=options["name"],
        application=options["experiment"],
        namespace=options["namespace"],
        urls=options["url"],
        faults=options["fault"],
        outage_max_s=options["max_outage"],
        stable_s=options["stable_for"],
        replay=options["replay"],
        seed=options["seed"],
        budget_s=options["budget"] if _is_given("budget") else math.inf,
        trials=options["trials"],
        repeat=options["repeat"] if _is_given("repeat") else 1,
        jobs=options["jobs"],
        save=options["save"],
        report=options["report"],
        junit=options["junit"],
        output=options["output"],
        is_forwarded=click.get_current_context().meta["is_forwarded"],
    )
    explore_dependencies.explore(settings)


@chaos.command("simulate", epilog=EXIT_CODES)
@click.argument("experiment")
@click.option("--seeds", default="1..10", show_default=True, help="FIRST..LAST, or one seed.")
@JUNIT
@TEXT_OUTPUT
def simulate(**options: Any) -> None:
    """Run EXPERIMENT on a simulated cluster, once for each seed.

    Faults are injected into real components on simulated hosts, links and disks. One simulated
    minute takes about 10 s, and a seed replays exactly. Checks and objectives cannot be simulated,
    so the best verdict for an experiment that has any is Undecided. The exit code is 1 unless every
    seed passed.
    """
    _run("simulate", **options)


@chaos.command("list")
@OUTPUT
def list_(**options: Any) -> None:
    """List the built-in experiments."""
    _run("list_catalogue", **options)


@chaos.command("show")
@click.argument("experiment")
def show(**options: Any) -> None:
    """Print a built-in experiment, as a template for your own."""
    _run("show", **options)


@chaos.command("serve", epilog=EXIT_CODES)
@of_cluster
def serve(**options: Any) -> None:
    """Run experiments that are applied with kubectl, until Ctrl-C.

    Checks may run commands and Python as your user. `raykube chaos enable` needs no terminal.

    \b
    raykube chaos show store-leader-killed | kubectl apply -f -
    kubectl get experiments
    """
    _run("serve", **options)


@chaos.command("enable", epilog=EXIT_CODES)
@of_cluster
@click.option("--allow-commands", is_flag=True,
              help="Allow checks that run commands or Python. Anyone who can create an Experiment "
              "can then run code on the host, as the cluster's user.")  # fmt: skip
def enable(**options: Any) -> None:
    """Start the controller for experiments applied with kubectl."""
    _run("enable", **options)


@chaos.command("disable", epilog=EXIT_CODES)
@of_cluster
def disable(**options: Any) -> None:
    """Stop the experiment controller and its running experiments."""
    _run("disable", **options)


@chaos.command("stop", epilog=EXIT_CODES)
@of_cluster
def stop(**options: Any) -> None:
    """Stop running experiments, and clean up after killed runs."""
    _run("stop", **options)


@chaos.command("list-runs", epilog=EXIT_CODES)
@of_cluster
@OUTPUT
def report(**options: Any) -> None:
    """List a cluster's past runs, with verdicts and reports."""
    _run("list_runs", **options)


@chaos.command("compare", epilog=EXIT_CODES)
@of_cluster
@click.argument("one")
@click.argument("other")
@REPORT
@OUTPUT
def compare(**options: Any) -> None:
    """Compare the measurements of two runs.

    ONE and OTHER are names from `raykube chaos list-runs`, or files that `raykube chaos run` or
    `raykube stress` have written with -o json.
    """
    _run("compare", **options)
