"""The load generator against servers on loopback, and the judgement of its results."""

from __future__ import annotations

import json
import select
import socket
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from patience import eventually

from cluster.lab.agent.histogram import bucket
from cluster.lab.agent.open_loop import OpenLoop
from cluster.lab.agent.senders import HttpSender
from cluster.lab.chaos.observations import Observations
from cluster.lab.stress import profile, traffic
from cluster.lab.stress.step import Step
from cluster.lab.stress.traffic_results import TrafficResults
from cluster.lab.stress.usage_records import UsageRecord
from cluster.lab.stress.verdict import Findings, describe

HEAD = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "StressProfile"}
HTTP = {"url": "http://127.0.0.1:1/"}
Row = dict[str, Any]


@pytest.fixture
def posts() -> list[str]:
    return []


@pytest.fixture
def url(posts: list[str]) -> Iterator[str]:
    """Serve /STATUS/SECONDS. The tenth request freezes the server for that long."""
    lock, paths = threading.Lock(), []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            _, status, freeze_s = self.path.split("/")
            with lock:
                paths.append(self.path)
                time.sleep(float(freeze_s) * (len(paths) == 10))
            self.wfile.write(b"HTTP/1.1 %b -\r\nContent-Length: 2\r\n\r\nok" % status.encode())
            self.close_connection = status == "201"  # The client is not notified.

        def do_POST(self) -> None:
            posts.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
            if self.path.startswith("/drop"):
                self.close_connection = True
            else:
                self.do_GET()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def entry(**fields: Any) -> profile.Traffic:
    own = {"name": "web", "requestsPerSecond": 100, **fields}
    return profile.parse({**HEAD, "spec": {"traffic": [own]}}).traffic[0]


def send(spec: profile.Traffic, duration_s: float) -> TrafficResults:
    generator = OpenLoop(traffic.agent_settings(spec, 1, "run"), 0)
    generator.start(1, round(1000 * spec.rate), round(1000 * duration_s))
    eventually(lambda: generator.read(1, 0)["done"])
    results = TrafficResults(spec, 0, duration_s)
    for second in json.loads(json.dumps(generator.read(1, 0)))["seconds"]:
        results.add("generator", second)
    return results


@pytest.mark.parametrize(
    ("freeze_s", "duration_s"), [(0.5, 1.5), pytest.param(2, 20, marks=pytest.mark.more)]
)
def test_a_freeze_shows_in_the_p99_although_it_blocks_the_only_connection(
    url: str, freeze_s: float, duration_s: float
) -> None:
    results = send(entry(http={"url": f"{url}/200/{freeze_s}"}, connections=1), duration_s)
    latency, failures = results.objectives()
    print(latency)
    assert (results.requests.total(), failures["measured"]) == (100 * duration_s, 0)
    assert latency["measured"] >= 0.85 * freeze_s


@pytest.mark.parametrize(
    ("status", "contains", "error"), [(429, "", "status 429"), (200, "no", "does not contain")]
)
def test_wrong_responses_are_failures(url: str, status: int, contains: str, error: str) -> None:
    spec = entry(http={"url": f"{url}/{status}/0", "contains": contains})
    _, failures = send(spec, 0.05).objectives()
    assert (failures["measured"], error in failures["firstError"]) == (100, True)


def test_varied_requests_are_sent_once_and_their_errors_are_counted_by_cause(
    url: str, posts: list[str]
) -> None:
    path = '/{{ index (list 200 200 503 "drop") (sub .Variant 1) }}/0'
    http = {"url": url + path, "method": "POST", "body": "{{ .RequestID }}", "variants": 4}
    _, failures = send(entry(http=http, connections=1), 0.2).objectives()
    assert (len(posts), len({*posts}), failures["measured"]) == (20, 20, 50)
    assert failures["errors"]["the response has status 503"] == 5


def test_a_connection_that_closes_while_idle_is_no_failure(url: str) -> None:
    spec = entry(http={"url": f"{url}/201/0", "status": 201})
    sender = HttpSender(traffic.agent_settings(spec, 1, "run"), count())
    for _ in range(2):
        assert sender.send(0) == ""
        eventually(lambda: select.select([sender._connection.sock], [], [], 0)[0])
    sender.close()


def test_a_sample_names_the_pods_that_fail(url: str) -> None:
    spec = entry(http={"url": "http://web.shop.invalid/200/0"})
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        pods = {"web-0": ("127.0.0.1", urlsplit(url).port), "web-1": unused.getsockname()}
        samples = OpenLoop(traffic.agent_settings(spec, 1, "run"), 0).sample(pods)
    results = TrafficResults(spec, 0, 1)
    results.add("generator", second(0.01, errors={"Connection refused": 50}))
    assert results.has_too_many_errors()
    results.add_samples(samples)
    _, failures = results.objectives()
    broken, healthy = failures["pods"]
    assert (broken["pod"], broken["failedRequests"]) == ("web-1", broken["requests"])
    assert "refused" in broken["error"]
    assert (healthy["pod"], healthy["failedRequests"]) == ("web-0", 0)
    assert "1 of 2 pods failed requests: web-1 (" in describe(failures)


CLIENT = """
class Client:
    def __init__(self, endpoint): self.path = endpoint
    def members(self, key): return []
    def add(self, key, element):
        with open(self.path, "a") as file: print(element, file=file)
"""


def test_the_operations_of_a_workload_reach_all_endpoints(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "appender.py").write_text(CLIENT)
    monkeypatch.syspath_prepend(tmp_path)
    files = [tmp_path / "a", tmp_path / "b"]
    client = {"python": "appender.py:Client"}
    send(entry(kind="set", client=client, endpoints=[*map(str, files)]), 0.3)
    assert sorted(int(n) for file in files for n in file.read_text().split()) == [*range(1, 31)]


def second(latency_s: float, count: int = 100, **more: Any) -> Row:
    counts = {bucket(latency_s): count}
    usual = {"lag": {0: count}, "service_s": 1, "cpu_s": 0.1, "errors": {}}
    return {"latency": counts, "service": counts, **usual, **more}


def judged(seconds: list[tuple[str, Row]], must_keep_up: bool = False, **fields: Any) -> Row:
    results = TrafficResults(entry(http=HTTP, **fields), 0, 10)
    for each in seconds:
        results.add(*each)
    step = Step([], must_keep_up, [results])
    return step.judge(Observations(0, 10), Findings(steady_s=1), UsageRecord().summary(), 0)


def test_the_histograms_of_the_generators_are_merged() -> None:
    for slow, p99_s in ((5, 0.01), (20, 3)):
        result = judged([("a", second(0.01, 1000)), ("b", second(3, slow))])
        assert result["objectives"][0]["measured"] == pytest.approx(p99_s, rel=0.02)


FULL_POOL = {"service_s": 256, "service": {bucket(0.5): 100}}


@pytest.mark.parametrize("strain", [{"cpu_s": 0.95}, {"lag": {bucket(1.5): 100}}, FULL_POOL])
def test_a_saturated_generator_leaves_a_miss_undecided(strain: Row) -> None:
    result = judged([("a", second(2, **strain))])
    assert (result["verdict"], result["bottleneck"]["kind"]) == ("Undecided", "generator")


def test_waiting_for_the_connections_of_the_profile_counts_against_the_application() -> None:
    result = judged([("a", second(2, **FULL_POOL))], connections=256)
    assert (result["verdict"], result["judged"]) == ("Failed", ["application"])


def test_a_growing_queue_fails_a_step_of_a_search_before_the_limit_is_reached() -> None:
    growing = [("a", second(0.01 + 0.1 * n)) for n in range(9)]
    assert "a longer run may fail" in judged(growing)["warnings"][0]
    assert judged(growing, must_keep_up=True)["reasons"][0].startswith("web: latency growth")
    jitter = [("a", second(0.9 if n > 6 else 0.01)) for n in range(9)]
    assert judged(jitter, must_keep_up=True)["verdict"] == "Passed"


def test_each_host_with_a_usable_node_gets_a_generator() -> None:
    def node(name: str, ready: str = "True", **spec: Any) -> Row:
        conditions = [{"type": "Ready", "status": ready}]
        return {"metadata": {"name": name}, "spec": spec, "status": {"conditions": conditions}}

    nodes = [*map(node, "abc"), node("d", "Unknown"), node("e", taints=[{"effect": "NoSchedule"}])]
    assert traffic.place(nodes, {"a": "1", "b": "1"}, None) == ["a", "c"]
    assert traffic.place(nodes, {"a": "1", "b": "1"}, 3) == ["a", "c", "a"]


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({}, "give either http"),
        ({"kind": "set", "endpoints": ["a"]}, "exactly one of"),
        ({"http": HTTP, "p99": "11s"}, "below timeout"),
        ({"http": {"url": "http://me:secret@web/"}}, "no credentials"),
        ({"http": {"url": "http://{{.Variant}}/", "variants": 2}}, "cannot vary"),
        ({"http": HTTP | {"body": "{{.Varaint}}", "variants": 2}}, "no value is set"),
        ({"http": HTTP | {"body": "x" * 9000, "variants": 100}}, "too large"),
        ({"http": HTTP | {"contians": "x"}}, "unknown field"),
    ],
)
def test_invalid_traffic_is_refused(fields: Row, problem: str) -> None:
    with pytest.raises(ValueError, match=problem):
        entry(**fields)


@pytest.mark.parametrize(
    ("fields", "is_unrendered"),
    [
        ({"body": '{"a": {"b": 1}}'}, False),
        ({"body": "{{.Variant}}", "variants": 2}, False),
        ({"body": "{{.Variant}}"}, True),
        ({"headers": {"X-Number": "{{.Variant}}"}}, True),
        ({"url": "http://web/{{.Variant}}"}, True),
    ],
)
def test_a_template_without_variants_is_recognized(fields: Row, is_unrendered: bool) -> None:
    http = entry(http=HTTP | fields).http
    assert http is not None
    assert profile.has_unrendered_template(http) == is_unrendered
