"""Makes `control` and the modules in `support` importable, and provides container runtimes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from capabilities import fixture_needs


@pytest.fixture(scope="session")
@fixture_needs("cri")
def containerd() -> Iterator[Any]:
    """See `containerd.Containerd`."""
    from containerd import Containerd

    made = Containerd()
    yield made
    made.close()


@pytest.fixture(scope="session")
@fixture_needs("docker")
def dockerd() -> Iterator[Any]:
    """See `dockerd.Dockerd`."""
    from dockerd import Dockerd

    made = Dockerd()
    yield made
    made.close()


@pytest.fixture(scope="session")
@fixture_needs("cri-o")
def crio() -> Iterator[Any]:
    from crio import started

    with started() as daemon:
        yield daemon
