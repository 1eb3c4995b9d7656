"""Provides the cluster of the kubectl tests to the tests of third-party clients."""

from __future__ import annotations

from typing import Any

import pytest
from behaviour.kubectl.conftest import cluster, kubectl  # noqa: F401


@pytest.fixture
def namespace(kubectl: Any) -> str:  # noqa: F811
    return kubectl.namespace
