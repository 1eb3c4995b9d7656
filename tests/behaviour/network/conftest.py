"""Makes `lab` importable, and provides a lab for each proxy mode."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))

from cluster.kubelet.network import availability
from cluster.proxy import modes


@pytest.fixture(scope="module", params=modes.names())
def services(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[object]:
    """Yield a `lab.Services`: a host whose nodes each have a proxy in this mode."""
    if reason := availability.why_not():
        pytest.skip(reason)
    yield from _services(request.param, tmp_path_factory.mktemp(request.param))


@pytest.fixture(scope="module", params=modes.names())
def dual_stack(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[object]:
    """As `services`, with both IP families."""
    if reason := availability.why_not() or availability.why_not_ipv6():
        pytest.skip(reason)
    yield from _services(request.param, tmp_path_factory.mktemp(request.param), dual=True)


def _services(mode: str, folder: Path, *, dual: bool = False) -> Iterator[object]:
    if missing := modes.why_not(mode):
        pytest.skip(missing)
    from lab import Lab, Services

    lab = Lab(folder, dual=dual)
    try:
        made = Services(lab, mode)
        yield made
        made.close()
    finally:
        lab.close()
