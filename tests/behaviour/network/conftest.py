"""Makes `lab` importable, and provides a lab for each proxy mode."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from capabilities import fixture_needs
from cluster.proxy import modes

MODES = [pytest.param(mode, marks=pytest.mark.needs(f"{mode}-proxy")) for mode in modes.names()]


@pytest.fixture(scope="module", params=MODES)
@fixture_needs("pod-networks")
def services(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[object]:
    """Yield a `lab.Services`: a host whose nodes each have a proxy in this mode."""
    yield from _services(request.param, tmp_path_factory.mktemp(request.param))


@pytest.fixture(scope="module", params=MODES)
@fixture_needs("pod-networks", "ipv6")
def dual_stack(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[object]:
    """As `services`, with both IP families."""
    yield from _services(request.param, tmp_path_factory.mktemp(request.param), dual=True)


def _services(mode: str, folder: Path, *, dual: bool = False) -> Iterator[object]:
    from lab import Lab, Services

    lab = Lab(folder, dual=dual)
    try:
        made = Services(lab, mode)
        yield made
        made.close()
    finally:
        lab.close()
