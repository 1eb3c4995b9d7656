"""The stages of a release check."""

from __future__ import annotations

import os
import re
import shutil
import tomllib
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from shlex import join, quote

import capabilities
from actors.version import VERSION
from fresh_host.system import ACCOUNTS
from release.benchmarks import BENCHMARKS, Benchmark
from release.runner import Stage, Step

ROOT = Path(__file__).parents[2]
_HOST = ".venv/bin/python -P tests/release/host.py"
_SOME_PASSED = r"\d+ passed(, \d+ \w+)*"
_NONE_SKIPPED = r"\d+ passed(?!.*skipped)"
_INSTALLERS = ("wheel", "git", "uv-tool")
_PROFILE_TESTS = [
    f"tests/behaviour/hosts/test_{name}.py"
    for name in ("host_profiles", "real_images", "first_use", "gpus_and_volumes", "shared_home")
]
_POWER_CUTS = "tests/behaviour/lifecycle/test_power_cuts.py"
_GUESTS = "tests/vm/test_guests.py"
_GUEST_SCENARIOS = (
    "TestOneGuest and x86_64",
    "TestOneGuest and not x86_64",
    "selinux",
    "not TestOneGuest and not selinux",
)
"""Without KVM, each group keeps one core busy for about half an hour."""
_EPISODES = "-n 0 -s tests/behaviour/handle/test_episodes.py"
_CHART_TESTS = [
    f"tests/behaviour/charts/test_{name}.py" for name in ("popular_charts", "real_programs")
]
_UPGRADE_TESTS = [
    "tests/behaviour/lifecycle/test_old_releases.py",
    "tests/resilience/test_store_upgrade.py",
]
_MORE_TESTS = (
    # Concurrent experiments fill a small host. Next to other tests, they become Undecided.
    "tests/behaviour/hosts/test_database_examples.py",
    "tests/behaviour/cluster/test_workload_matrix.py",
    # Twenty emulated hosts leave no CPU time for other tests, whose requests then time out.
    "tests/behaviour/hosts/test_many_hosts.py",
    "tests/behaviour/hosts/test_[a-e]*.py",
    "tests/behaviour/hosts/test_[f-m]*.py",
    "tests/behaviour/hosts/test_[n-z]*.py",
    "tests/behaviour/cluster/test_*.py",
    "tests/behaviour/lifecycle/test_interruptions.py",
    "tests/behaviour/lifecycle/test_[a-h]*.py",
    "tests/behaviour/lifecycle/test_*.py",
    "tests/behaviour/handle/test_*.py",
    "tests/behaviour/tools/test_operator_*.py",
    "tests/behaviour/**/test_*.py",
    "tests/**/test_*.py",
)
"""The steps for the tests that are marked `more`. A file belongs to its first matching pattern."""


@dataclass(frozen=True)
class Inputs:
    """The options of `scripts/release-check` that stages use."""

    seeds: int
    peer: str | None
    e2e: str | None
    images: str | None
    go_tests: Sequence[str]
    histories: str | None
    api_peer: str | None = None
    node_tests: str | None = None
    registries: str | None = None
    charts: str | None = None
    first_seed: int | None = None


def stages(inputs: Inputs) -> list[Stage]:
    needs_root = "" if capabilities.has("network-namespaces") else "needs root"
    needs_peer = "" if inputs.peer else "needs --peer"
    peer = quote(inputs.peer or "")
    planted = (
        "simulate planted --workers $(nproc)",
        "simulate controllers-planted --workers $(nproc)",
        "chaos planted --workers $(nproc)",
    )
    leases = "scripts/chaos store leases"
    return [
        Stage("tests", [Step("scripts/check"), *_suite()], needs_root),
        Stage("seeds", _simulations(inputs.seeds, inputs.first_seed)),
        Stage("planted", [Step(f"scripts/{command}") for command in planted], needs_root),
        Stage("profiles", [_test(path) for path in _PROFILE_TESTS], needs_root),
        Stage(
            "coverage",
            [Step("scripts/coverage", r"of the source: [1-9].*")],
            needs_root or _needs_program("python3.14"),
        ),
        Stage("site", [Step("scripts/site", "Documentation built")]),
        *_versions(),
        Stage("install", [Step(f"tests/release/install.sh {way}") for way in _INSTALLERS]),
        Stage(
            "fresh-hosts",
            [Step(f"scripts/fresh-host {account}", _SOME_PASSED) for account in ACCOUNTS],
            needs_root,
        ),
        Stage("power-cuts", [_test(_POWER_CUTS, "RAYKUBE_POWER_CUTS=0..49 ")], needs_root),
        # The default suite does not check how late leases expire, because that needs an idle host.
        Stage("leases", [Step(f"{_HOST} wait; {leases}", '"violations": 0', leases)]),
        Stage("episodes", [_test(_EPISODES, "RAYKUBE_EPISODES=1000 ")], needs_root),
        Stage(
            "guests",
            [_test(f"-n 0 {_GUESTS} -k {quote(each)}") for each in _GUEST_SCENARIOS],
            needs_root,
        ),
        Stage("upgrades", [_test(path) for path in _UPGRADE_TESTS], needs_root),
        _differential(inputs.api_peer),
        Stage(
            "benchmarks",
            [_benchmark(each, peer) for each in BENCHMARKS],
            needs_root or needs_peer,
        ),
        _charts(inputs.charts, needs_root),
        *_upstream(inputs, needs_root),
    ]


def _suite() -> list[Step]:
    """Split the tests, so that resuming after a failure does not repeat hours of them."""
    taken = {*_PROFILE_TESTS, *_UPGRADE_TESTS, _GUESTS}  # Other stages run these files.
    command = "scripts/test --all -rfEs -m"
    ignored = " ".join(f"--ignore={path}" for path in sorted(taken))
    steps = [Step(f"{command} 'not more' {ignored}", _SOME_PASSED, "the default suite")]
    for pattern in _MORE_TESTS:
        paths = {str(path.relative_to(ROOT)) for path in ROOT.glob(pattern)} - taken
        assert paths, f"{pattern} matches no further file, so pytest would run all tests"
        taken |= paths
        steps.append(
            Step(f"{command} more {join(sorted(paths))}", _SOME_PASSED, f"more in {pattern}")
        )
    return steps


def _test(path: str, variables: str = "") -> Step:
    return Step(f"{variables}scripts/test {path}", _NONE_SKIPPED)


def _test_with_directory(path: str, variable: str, directory: str | None) -> Step:
    command = f"scripts/test {path}"
    return Step(f"{variable}={quote(directory or '')} {command}", _NONE_SKIPPED, command)


def _benchmark(benchmark: Benchmark, peer: str) -> Step:
    """Describe the host in each step, because a check may be resumed on another host."""
    command = f"{_HOST} wait; {benchmark.command}; {_HOST} describe KUBECONFIG"
    if benchmark.peer_mode:
        inner = quote(command.replace("KUBECONFIG", '"$PEER"'))
        command = f"scripts/with-peer {benchmark.peer_mode} bash -ec {inner}"
    return Step(command.replace("KUBECONFIG", peer), '"figure"', benchmark.title)


def _differential(peer: str | None) -> Stage:
    command = "scripts/fuzz differential"
    step = Step(f"{command} --peer {quote(peer or '')}", label=command)
    return Stage("differential", [step], "" if peer else "needs --api-peer")


def _simulations(count: int, first: int | None) -> list[Step]:
    """Derive the seeds from the version: each release tries new ones, and a fix keeps them."""
    if first is None:
        first = zlib.crc32(VERSION.encode())
    return [
        Step(
            f"scripts/simulate {part} --seeds {first}..{first + max(1, count // cost) - 1}"
            " --workers $(nproc)"
        )
        for part, cost in (
            ("store --members 3", 1),
            ("store --members 5", 1),
            ("scheduler", 5),
            ("controllers", 10),
            ("cluster", 10),
            ("hosts", 10),
        )
    ]


def _versions() -> list[Stage]:
    """Run the default suite in new environments, with the oldest and the newest Python and Ray."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    pythons = re.findall(r"Python :: (3\.\d+)", " ".join(project["classifiers"]))
    (oldest_ray,) = re.findall(r"\bray>=([\d.]+)", " ".join(project["dependencies"]))
    return [
        Stage(
            name,
            [
                Step(
                    f"rm -rf .venv-ray-{ray}; PYTHON=python{python} RAY_VERSION={ray} scripts/test",
                    _SOME_PASSED,
                )
            ],
            _needs_program(f"python{python}"),
        )
        for name, python, ray in (
            ("oldest", pythons[0], oldest_ray),
            ("newest", pythons[-1], oldest_ray.partition(".")[0]),
        )
    ]


def _needs_program(name: str) -> str:
    return "" if shutil.which(name) else f"needs {name} on the PATH"


def _charts(directory: str | None, needs_root: str) -> Stage:
    # Each worker would start a cluster of its own.
    steps = [
        _test_with_directory(f"-n 0 {path}", "RAYKUBE_CHARTS", directory) for path in _CHART_TESTS
    ]
    return Stage("charts", steps, needs_root if directory else "needs --charts")


def _upstream(inputs: Inputs, needs_root: str) -> list[Stage]:
    def suite(
        name: str, executable: str | None, option: str, passed: str, missing: str = ""
    ) -> Stage:
        arguments = join([name, executable or "", inputs.images or "", inputs.registries or ""])
        evidence = rf"\b{passed} Passed \| 0 Failed"
        step = Step(f"tests/release/upstream.sh {arguments}", evidence, f"upstream.sh {name}")
        return Stage(name, [step], (needs_root or missing) if executable else f"needs {option}")

    assets = "KUBEBUILDER_ASSETS=$(.venv/bin/raykube envtest path); export KUBEBUILDER_ASSETS"
    # One step runs all executables, so that its result is found without the option too.
    go_commands = [
        f"cd {quote(os.path.dirname(path))}; {quote(path)} -test.v 2>&1"
        " | awk '{print} /--- PASS/ {passed = 1} END {exit !passed}'"
        for path in inputs.go_tests
    ]
    go_summary = join(["echo", "all passed:", *map(os.path.basename, inputs.go_tests)])
    go_command = "; ".join([assets, *go_commands, go_summary])
    go_tests = Step(go_command, "all passed: .+", "Go tests that use envtest")
    histories = _test_with_directory(
        "tests/unit/lab/verify/consistency/test_published_histories.py",
        "RAYKUBE_HISTORIES",
        inputs.histories,
    )
    return [
        suite("conformance", inputs.e2e, "--e2e", "446"),
        suite("node", inputs.node_tests, "--node-tests", "154"),
        # Many of these tests skip themselves, depending on the host.
        # `upstream.sh` maps a RuntimeClass handler to runc, and one test assumes that runc works.
        suite("e2e", inputs.e2e, "--e2e", r"\d{3,}", _needs_program("runc")),
        suite("e2e-network", inputs.e2e, "--e2e", "6"),
        suite("e2e-host", inputs.e2e, "--e2e", "1"),
        Stage("go-tests", [go_tests], "" if go_commands else "needs --go-test"),
        Stage("histories", [histories], "" if inputs.histories else "needs --histories"),
    ]
