"""Makes `api_fixture` importable. With importmode=importlib, a test directory is not a package."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """Run an API server with default settings."""
    from api_fixture import RunningApi

    with contextlib.closing(RunningApi(tmp_path_factory.mktemp("api"))) as running:
        yield running
