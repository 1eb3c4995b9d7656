"""Fixtures: the API server of the controller tests, and an in-process cloud."""

from __future__ import annotations

import pytest
from control.conftest import control_plane, make  # noqa: F401

from cluster.cloud.controllers.service import ServiceLbController


@pytest.fixture(autouse=True)
def soon(monkeypatch):
    """Shorten the retry backoff."""
    monkeypatch.setattr(ServiceLbController, "backoff_s", (0.1, 1.0))


@pytest.fixture
def site(monkeypatch):
    """Run a mock AWS on loopback, with an environment that cannot reach the real AWS."""
    from aws_server import ENVIRONMENT, AwsServer, Site

    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    with AwsServer() as server:
        yield Site(server)
