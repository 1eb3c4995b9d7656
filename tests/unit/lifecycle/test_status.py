"""The problems that `raykube status` derives from the supervisor's report."""

from __future__ import annotations

import datetime
import time
from types import SimpleNamespace

import pytest

from actors.component import CANNOT_WRITE, Health
from actors.supervisor import with_clock_offset
from cluster import pki
from cluster.lifecycle import status
from cluster.lifecycle.directory import certificate_files
from cluster.lifecycle.errors import LifecycleError

STORE = {"kind": "store", "host": "host=a", "ready": True, "facts": {"clock_offset_s": 0}}
LEADER = {"kind": "scheduler", "host": "host=b", "ready": True, "facts": {"leader": True}}


def problems(**components):
    picture = {"store-0": STORE, **components}
    return [text for text, _ in status.problems(picture, is_stale=False, disk_full=False)]


def test_a_component_that_cannot_write_is_a_problem_unless_another_leads():
    blocked = LEADER | {"ready": False, "reason": CANNOT_WRITE, "detail": "rejected"}
    assert problems(first=blocked, standby=LEADER | {"facts": {}}) == [
        "first cannot write: rejected"
    ]
    assert problems(first=blocked, second=LEADER) == []


@pytest.mark.parametrize(
    ("wall_s", "expected"),
    [
        (1500, []),
        (820, []),
        (600, ["the clock of a is 400 s ahead of the clock of b"]),
        (2400, ["the clock of b is 400 s ahead of the clock of a"]),
    ],
)
def test_a_large_clock_skew_is_a_problem_but_a_slow_probe_is_not(wall_s, expected):
    health = with_clock_offset(Health(True, facts={"wall_s": wall_s}), 1000, 2000)
    assert problems(other=LEADER | {"facts": health.facts}) == expected


def test_certificates_from_the_future_name_the_clock():
    (text,) = problems(other=LEADER | {"certificates_valid_from_s": time.time() + 3600})
    assert "the clock was set back" in text


def test_a_ca_from_the_future_names_the_clock(tmp_path, monkeypatch):
    monkeypatch.setattr(pki, "CA_CLOCK_SKEW", datetime.timedelta(hours=-1))
    ca = tmp_path / "ca.crt"
    ca.write_bytes(pki.Authority.create("ca").pair.certificate)
    with pytest.raises(LifecycleError, match="this host's clock shows"):
        certificate_files.check_clock(SimpleNamespace(path=lambda *_: str(ca)))
