"""All percentiles of the laboratory follow the nearest-rank method."""

from __future__ import annotations

import numpy
import pytest

from cluster.lab.agent import histogram
from cluster.lab.results.percentiles import percentile


@pytest.mark.parametrize("count", [1, 2, 7, 99, 100, 101, 200])
def test_samples_and_histograms_agree_with_numpy(count: int) -> None:
    samples = [1.1**number for number in range(count)]
    buckets = dict.fromkeys(map(histogram.bucket, samples), 1)
    for percent in (50, 90, 99, 100):
        expected = numpy.percentile(samples, percent, method="inverted_cdf")
        assert percentile(reversed(samples), percent) == expected
        assert histogram.percentile(buckets, percent) == pytest.approx(expected, rel=0.011)
