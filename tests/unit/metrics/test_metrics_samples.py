"""Computing node and pod usage from kubelet samples."""

from __future__ import annotations

import pytest

from cluster.metrics import exposition, kinds
from cluster.metrics.samples import NodeSamples, Point, Samples, ScrapedPage, used

TEXT = """
# HELP node_cpu_usage_seconds_total Cumulative cpu time
# TYPE node_cpu_usage_seconds_total counter
node_cpu_usage_seconds_total 100.5 1000000
node_memory_working_set_bytes 2048000 1000000
container_cpu_usage_seconds_total{container="c",namespace="n",pod="p"} 1.5 1000000
container_memory_working_set_bytes{container="c",namespace="n",pod="p"} 1.048576e+06 1000000
container_start_time_seconds{container="c",namespace="n",pod="p"} 400 1000000
container_cpu_usage_seconds_total{container="half",namespace="n",pod="p"} 1
nonsense{ 1
other_metric NaN
"""


def test_lines_of_prometheus_text_are_read() -> None:
    text = 'a{x="1\\"2\\\\3\\n4",y="z"} 1e3 5000\nb +Inf\n'
    (name, labels, value, at_s), second = exposition.parse(text)
    assert (name, value, at_s) == ("a", 1000.0, 5.0)
    assert exposition.labels(labels) == {"x": '1"2\\3\n4', "y": "z"}
    assert second == ("b", "", float("inf"), 0.0)


def test_node_and_container_samples_are_parsed_from_kubelet_metrics() -> None:
    (page := ScrapedPage()).add(exposition.parse(TEXT))
    found = page.of("", 7.0)
    assert found.node == Point(1000.0, 100.5, 2048000.0)
    assert found.containers == {("n", "p"): {"c": Point(1000.0, 1.5, 1048576.0, 400.0)}}


def test_one_response_may_cover_several_nodes() -> None:
    text = """
node_cpu_usage_seconds_total{node="a"} 1 1000
node_memory_working_set_bytes{node="a"} 2 1000
node_cpu_usage_seconds_total{node="b"} 3 1000
node_memory_working_set_bytes{node="b"} 4 1000
container_cpu_usage_seconds_total{container="c",namespace="n",node="b",pod="p"} 5 1000
container_memory_working_set_bytes{container="c",namespace="n",node="b",pod="p"} 6 1000
"""
    page = ScrapedPage()
    for sample in exposition.parse(text):
        page.add([sample])
    assert page.of("c", 7.0) is None
    assert page.of("a", 7.0) == NodeSamples(Point(1.0, 1.0, 2.0))
    assert page.of("b", 7.0) == NodeSamples(
        Point(1.0, 3.0, 4.0), {("n", "p"): {"c": Point(1.0, 5.0, 6.0)}}
    )


def test_usage_is_cpu_time_divided_by_the_sample_interval() -> None:
    found = used(Point(110.0, 8.0, 5.0, 1.0), Point(100.0, 3.0, 4.0, 1.0))
    assert found is not None
    assert (found.cores, found.memory_bytes, found.window_s) == (0.5, 5, 10.0)


@pytest.mark.parametrize(
    ("last", "before"),
    [
        (Point(100.0, 1.0, 1.0), None),  # nothing to compare with
        (Point(100.0, 1.0, 1.0), Point(99.9, 0.0, 1.0)),  # too short
        (Point(1000.0, 1.0, 1.0, 100.0), None),  # old, seen once
    ],
)
def test_insufficient_samples_give_no_usage(last: Point, before: Point | None) -> None:
    assert used(last, before) is None


def test_a_container_that_has_just_started_is_measured_from_its_start() -> None:
    restarted = used(Point(110.0, 1.0, 1.0, 105.0), Point(100.0, 9.0, 1.0, 50.0))
    assert restarted is not None
    assert (restarted.cores, restarted.window_s) == (0.2, 5.0)


def at(at_s: float, cpu_s: float, **containers: float) -> NodeSamples:
    points = {name: Point(at_s, cpu, 1024.0, 1.0) for name, cpu in containers.items()}
    return NodeSamples(Point(at_s, cpu_s, 1.0), {("n", "p"): points} if points else {})


def test_the_last_two_measurements_of_a_node_count() -> None:
    samples = Samples()
    samples.put("a", at(1000.0, 10.0, c=1.0))
    assert samples.node("a", 1001.0) is None
    samples.put("a", at(1000.2, 99.0))  # The kubelet's cached sample, not a new one.
    samples.put("a", at(1010.0, 15.0, c=2.0))
    node = samples.node("a", 1011.0)
    assert node is not None
    assert node.cores == 0.5
    assert samples.pod(("n", "p"), 1011.0)["c"].cores == 0.1
    assert samples.pod(("other", "p"), 1011.0) is None


def test_a_pod_is_found_on_its_new_node_and_forgotten_with_it() -> None:
    samples = Samples()
    samples.put("a", at(1000.0, 10.0, c=1.0))
    samples.put("b", at(1000.0, 10.0, c=0.0))
    samples.put("b", at(1010.0, 15.0, c=3.0))
    samples.put("a", at(1010.0, 15.0))
    assert samples.pod(("n", "p"), 1011.0)["c"].cores == 0.3
    samples.keep(["a"])
    assert samples.pod(("n", "p"), 1011.0) is None


def test_a_pod_with_an_unmeasured_container_is_omitted() -> None:
    samples = Samples()
    samples.put("a", at(1000.0, 10.0, c=1.0))
    samples.put("a", at(1010.0, 15.0, c=2.0, new=1.0))
    assert samples.pod(("n", "p"), 1011.0) is None


def test_stale_samples_and_those_of_deleted_nodes_are_dropped() -> None:
    samples = Samples()
    samples.put("a", at(1000.0, 10.0, c=1.0))
    samples.put("a", at(1010.0, 15.0, c=2.0))
    assert samples.node("a", 2000.0) is None
    assert samples.pod(("n", "p"), 2000.0) is None
    samples.keep(["b"])
    assert samples.node("a", 1011.0) is None


def test_measurements_resume_after_the_clock_was_set_back() -> None:
    samples = Samples()
    for at_s, cpu_s in ((9000.0, 5.0), (1000.0, 10.0), (1010.0, 15.0)):
        samples.put("a", at(at_s, cpu_s))
    assert samples.node("a", 1011.0).cores == 0.5


def test_samples_of_a_node_whose_clock_is_behind_are_not_stale() -> None:
    samples = Samples()
    for scrape in (at(1000.0, 10.0, c=1.0), at(1010.0, 15.0, c=2.0)):
        scrape.clock_offset_s = -180.0
        samples.put("a", scrape)
    assert samples.node("a", 1191.0).cores == 0.5
    assert samples.pod(("n", "p"), 1191.0)["c"].cores == 0.1
    assert samples.node("a", 1311.0) is None


def test_metrics_objects_use_the_upstream_format() -> None:
    one = used(Point(110.0, 5.25, 3 << 20, 1.0), Point(100.0, 0.0, 0, 1.0))
    assert one is not None
    about = {"name": "p", "namespace": "n", "labels": {"a": "b"}, "uid": "u"}
    found = kinds.pod(about, {"c": one})
    assert found["containers"] == [
        {"name": "c", "usage": {"cpu": "525000000n", "memory": "3072Ki"}}
    ]
    assert (found["window"], found["timestamp"]) == ("10.000s", "1970-01-01T00:01:50Z")
    assert found["metadata"]["labels"] == {"a": "b"}
    row = kinds.PRINTERS["pods"].row(found, 0.0)
    assert row == ["p", "525m", "3Mi", "10.000s"]
