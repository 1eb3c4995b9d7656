"""The pytest plugin. It imports the rest of raykube only when a test uses one of its fixtures.

The entry point is named after this module, so that pytest does not register the plugin twice when a
`conftest.py` also lists it in `pytest_plugins`.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pytest

from raykube import testing

if TYPE_CHECKING:
    from raykube import Cluster

_CLUSTERS = ("kube", "module_kube", "full_kube")


@pytest.fixture(scope="session")
def kube() -> Iterator[Cluster]:
    """A `dev_cluster` that all tests share. With pytest-xdist, each worker has its own."""
    with testing.dev_cluster() as cluster:
        yield cluster


@pytest.fixture(scope="module")
def module_kube() -> Iterator[Cluster]:
    """A `dev_cluster` for the tests of one module."""
    with testing.dev_cluster() as cluster:
        yield cluster


@pytest.fixture(scope="session")
def full_kube() -> Iterator[Cluster]:
    """A `full_cluster` that all tests share. Use it when pods must run real programs."""
    with testing.full_cluster() as cluster:
        yield cluster


@pytest.fixture
def kube_namespace(kube: Cluster) -> Iterator[str]:
    """A new namespace in `kube`."""
    with kube.namespace() as name:
        yield name


@pytest.hookimpl(hookwrapper=True)  # `wrapper=True` would break every run of pytest 7.
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Add the pods, events and logs of a failed test's namespaces to its report."""
    report = (yield).get_result()
    if not report.failed or report.when == "teardown":
        return
    values: dict[str, Any] = getattr(item, "funcargs", None) or {}
    for fixture in _CLUSTERS:
        # Other plugins have fixtures with these names.
        if type(values.get(fixture)).__module__ == "raykube":
            cluster: Cluster = values[fixture]
            for namespace in cluster.namespaces_to_report():
                title = f"raykube: namespace {namespace} of {fixture}"
                report.sections.append((title, cluster.describe(namespace)))
