"""Gives every test its own raykube home directory."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.lifecycle.directory import clusters


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.setenv("RAYKUBE_HOME", str(tmp_path / "home"))
    monkeypatch.delenv("RAYKUBE_NAME", raising=False)
    monkeypatch.setattr(clusters, "_reservations", reservations := {})
    yield tmp_path / "home"
    for reservation in reservations.values():
        reservation.close()
