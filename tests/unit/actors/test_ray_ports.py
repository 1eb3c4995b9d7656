"""Finding the random ports of Ray's workers."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from actors.hosts import ray_ports


def test_processes_are_searched_until_every_listener_is_known(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    listening = {"raylet": 40000, "first": 40001, "starting": 40002}
    search = Mock(return_value=["first", "log file"])
    monkeypatch.setattr(ray_ports, "_ephemeral_listeners", listening.items)
    monkeypatch.setattr(ray_ports, "_files_of_workers", search)
    listeners = ray_ports.WorkerListeners()
    assert listeners.ports(except_for={40000}) == {40001}
    search.return_value.append("starting")
    assert listeners.ports(except_for={40000}) == {40001, 40002}
    del listening["first"]
    assert listeners.ports(except_for={40000}) == {40002}
    assert search.call_count == 2
    listening["another program"] = 40001
    assert listeners.ports(except_for={40000}) == {40002}
