"""Distribution of tests over parallel workers, and the fixtures that all tests share."""

from __future__ import annotations

import ast
import gc
import os
import re
import signal
import sys
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings, strategies
from patience import Limit

from actors import collector

# Subprocesses that tests start import `campaigns`.
os.environ["PYTHONPATH"] = os.pathsep.join(
    filter(None, [str(Path(__file__).parent), os.environ.get("PYTHONPATH")])
)

# Tests share the host, and a planted outage must fail whatever the other tests do meanwhile.
os.environ.setdefault("RAYKUBE_EXCUSE_STARVATION", "0")

# An example's duration only reflects the host's load, so there is no deadline.
settings.register_profile("usual", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("usual")

if sys.version_info < (3, 11, 8):
    parse = ast.parse

    def parse_without_collecting(*arguments: Any, **options: Any) -> Any:
        """Avoid CPython's bug gh-106905 when pytest parses a module that a test imports.

        `ast.parse` raises SystemError if the garbage collector runs a finalizer that also parses,
        for example to log the traceback of an earlier test's task.
        """
        with collector.paused():
            return parse(*arguments, **options)

    ast.parse = parse_without_collecting

# Tests in these directories share a cluster that takes seconds to start.
TOGETHER = ("tests/behaviour/kubectl/", "tests/behaviour/cluster/")
# Files in those directories whose tests start their own clusters.
OWN_CLUSTERS = re.compile(r"tests/behaviour/cluster/test_(dual_stack|rootless|start_stop)\.py")
# The quickest tests run first and then the longest, so that the many short ones fill the end.
ORDER = (
    "tests/unit/",
    "tests/fuzz/",
    "tests/behaviour/cluster/",
    "tests/behaviour/lifecycle/",
    "tests/behaviour/nodes/",
    "tests/behaviour/raftstore/",
    "tests/behaviour/kubectl/",
    "tests/resilience/",
    "tests/behaviour/hosts/",
    "tests/behaviour/streams/",
    "tests/behaviour/volumes/",
    "tests/behaviour/control/",
    "tests/behaviour/",
    "tests/bench/",
)
# These tests are long and self-contained.
ALONE = re.compile(r"tests/behaviour/.*test_\w*simulation\.py")
# The suite of nodes has a node for each runtime.
RUNTIME = re.compile(r"tests/behaviour/nodes/.*\[(cri|process-root|process-user|simulated)\b")


def group_of(test: str) -> str:
    """Return the group of a pytest node ID. The tests of a group run sequentially in one worker."""
    if found := RUNTIME.match(test):
        return found[1]
    if ALONE.match(test):
        return test
    file = test.split("::")[0]
    together = (folder for folder in TOGETHER if file.startswith(folder))
    return file if OWN_CLUSTERS.match(file) else next(together, file)


def place_of(test: str) -> int:
    if ALONE.match(test):  # With --quick, these are the longest tests.
        return -1
    return next((n for n, folder in enumerate(ORDER) if test.startswith(folder)), len(ORDER))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--all", action="store_true", help="run the tests that are marked `more` too")


def pytest_configure(config: pytest.Config) -> None:
    """Without --all, tests that are marked `more` run only where files or tests are named."""
    option = config.option
    if not (option.help or option.all or option.file_or_dir or option.keyword or option.markexpr):
        option.markexpr = "not more"
    if not option.all:  # A change must not be refused because of an unrelated random case.
        os.environ.setdefault("RAYKUBE_SEED", "1")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, Any, Any]:
    """Keep the garbage collector from scanning the imported modules and the tests repeatedly."""
    with collector.paused():
        result = yield
    # Hypothesis warns if a frozen object holds the random generator that its first test creates.
    given(strategies.none())(lambda _: None)()
    gc.collect()
    gc.freeze()
    gc.set_threshold(20_000)
    return result


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: place_of(item.nodeid))


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Any:
    from xdist.scheduler import LoadScopeScheduling

    class ByGroup(LoadScopeScheduling):
        def _split_scope(self, nodeid: str) -> str:
            return group_of(nodeid)

    return ByGroup(config, log)


@pytest.fixture(scope="session", autouse=True)
def kubectl_cache(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keep the caches of kubectl and helm in a temporary directory instead of ~/.kube."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBECACHEDIR", str(tmp_path_factory.mktemp("kubectl")))
        yield


@pytest.fixture(scope="session", autouse=True)
def session_files(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Name a directory for files that several test modules share.

    `atexit` cannot remove such files reliably, because xdist kills a worker that exits slowly.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TEST_SESSION_FILES", str(tmp_path_factory.mktemp("session")))
        yield


@pytest.hookimpl(wrapper=True, optionalhook=True)
def pytest_timeout_set_timer(settings: Any) -> Generator[None, Any, Any]:
    """Scale pytest's timeout like all other limits: see `patience`."""
    result = yield
    fail, limit = signal.getsignal(signal.SIGALRM), Limit(settings.timeout)

    def look(*signalled: Any) -> None:
        if (left_s := limit.left_s()) > 0:
            signal.setitimer(signal.ITIMER_REAL, left_s)
        elif callable(fail):
            fail(*signalled)

    if callable(fail):  # Otherwise a thread enforces the timeout.
        signal.signal(signal.SIGALRM, look)
    return result


@pytest.fixture(scope="session", autouse=True)
def no_registries() -> Iterator[None]:
    """Make pods of `raykube up` use the host's files, so that no real registry is contacted."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("RAYKUBE_HOST_FILES", "always")
        patch.setenv("DOCKER_CONFIG", "/nonexistent")  # Pulls must not use the developer's logins.
        yield
