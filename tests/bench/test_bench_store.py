"""The store benchmarks run and print results. The values are not checked."""

from __future__ import annotations

import json
import pathlib
import subprocess
import sys

import pytest
from patience import seconds

pytestmark = pytest.mark.more


@pytest.mark.needs("etcd", "etcdctl", "h2load")
def test_the_store_is_compared_with_a_real_etcd_with_a_ratio_for_each_result():
    script = pathlib.Path(__file__).with_name("bench_store.py")
    options = ["--seconds", "2", "--rounds", "1", "txn", "lease"]
    done = subprocess.run(
        [sys.executable, str(script), *options],
        capture_output=True,
        text=True,
        timeout=seconds(120),
    )
    assert done.returncode == 0, done.stderr
    figures = [json.loads(line) for line in done.stdout.splitlines()]
    assert {figure["clients"] for figure in figures} == {1, 64, 1000}
    assert all(figure["raykube"] > 0 and figure["ratio"] > 0 for figure in figures)
