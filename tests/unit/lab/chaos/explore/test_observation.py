"""The observer against a scripted server, on a simulated clock."""

from __future__ import annotations

import io
from collections.abc import Callable
from unittest.mock import Mock

import pytest

from cluster.lab.chaos.explore.dependencies import observation
from cluster.lab.chaos.explore.dependencies.observation import PATIENCE_S, STEADY_S, Observer
from cluster.lab.chaos.explore.dependencies.urls import Url

URL = Url("proxy", "shop", 80, "/", "localhost", ("proxy",))
SERVICE = {"metadata": {"name": "proxy", "namespace": "shop"}, "spec": {"clusterIP": "192.0.2.1"}}


class Clock:
    def __init__(self) -> None:
        self.now_s = 0.0

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, seconds: float) -> None:
        self.now_s += seconds


def start(monkeypatch: pytest.MonkeyPatch, status_at: Callable[[float], int]) -> tuple[float, Mock]:
    """Wait as a trial does. Return the time at which the trial would start, and the progress."""
    clock = Clock()

    def connect(*_: object) -> Mock:
        response = f"HTTP/1.0 {status_at(clock.now_s)} Status\r\n\r\n".encode()
        return Mock(makefile=lambda _: io.BytesIO(response))

    monkeypatch.setattr(observation, "time", clock)
    monkeypatch.setattr(observation.access, "connect", connect)
    progress = Mock()
    observer = Observer(Mock(), "", Mock(workloads=list, objects=lambda _: []), progress)
    observer.services = [SERVICE]
    observer.await_url(URL)
    observer.await_steady([URL])
    return clock.now_s, progress


def test_a_trial_starts_at_once_without_server_errors(monkeypatch: pytest.MonkeyPatch) -> None:
    started_s, _ = start(monkeypatch, lambda _: 200)
    assert started_s == 0


def test_a_success_between_startup_errors_does_not_start_a_trial(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def status_at(now_s: float) -> int:
        return 200 if 2 <= now_s < 6 or now_s > 10 else 502

    started_s, progress = start(monkeypatch, status_at)
    assert started_s == 10 + STEADY_S
    progress.warn.assert_not_called()


def test_errors_that_never_stop_give_a_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    started_s, progress = start(monkeypatch, lambda now_s: 500 if now_s % 5 == 0 else 200)
    assert PATIENCE_S < started_s < PATIENCE_S + 2
    assert "keeps returning server errors" in progress.warn.call_args.args[0]


@pytest.mark.parametrize(("status", "advice"), [(404, "the URL"), (500, "the server's logs")])
def test_a_url_that_never_works_is_refused_with_advice(
    monkeypatch: pytest.MonkeyPatch, status: int, advice: str
) -> None:
    with pytest.raises(RuntimeError, match=f"has status {status}; check {advice}"):
        start(monkeypatch, lambda _: status)
