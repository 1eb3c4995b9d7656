"""The writer of Prometheus' text format."""

from __future__ import annotations

from actors import prometheus


def test_a_family_has_a_header_and_escaped_labels() -> None:
    samples = [({"b": 'x"\\\n', "a": 7}, True), ({}, 0.5)]
    assert prometheus.page(prometheus.family("m", "gauge", samples, "Help.")) == (
        '# HELP m Help.\n# TYPE m gauge\nm{b="x\\"\\\\\\n",a="7"} 1\nm 0.5\n'
    )


def test_the_buckets_of_a_histogram_are_cumulative_and_include_their_bound() -> None:
    histogram = prometheus.Histogram([0.5, 1])
    for duration_s in (0.5, 0.75, 3):
        histogram.observe(duration_s)
    assert prometheus.histograms("h", [({"a": "b"}, histogram)]) == [
        "# TYPE h histogram",
        'h_bucket{a="b",le="0.5"} 1',
        'h_bucket{a="b",le="1"} 2',
        'h_bucket{a="b",le="+Inf"} 3',
        'h_sum{a="b"} 4.25',
        'h_count{a="b"} 3',
    ]
