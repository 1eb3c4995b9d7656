"""Reads a TracingConfiguration: the collector's endpoint and the sampling rate."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from cluster.apiserver.tracing.tracer import MILLION
from cluster.machinery import config_files

KIND = "TracingConfiguration"
VERSIONS = tuple(f"apiserver.config.k8s.io/{v}" for v in ("v1", "v1beta1", "v1alpha1"))
FIELDS = {"endpoint": str, "samplingRatePerMillion": int}
USUAL = "localhost:4317"


class Tracing(NamedTuple):
    endpoint: str
    per_million: int


def load(path: str) -> Tracing:
    """Load a TracingConfiguration file. Raises OSError or ValueError."""
    data = Path(path).read_bytes()
    document = config_files.of_kind(data, path, KIND, VERSIONS, FIELDS, closed=True)
    per_million = int(document.get("samplingRatePerMillion") or 0)
    if not 0 <= per_million <= MILLION:
        text = f"samplingRatePerMillion must be between 0 and {MILLION}"
        raise ValueError(f"{path}: {text}, not {per_million}")
    return Tracing(str(document.get("endpoint") or USUAL), per_million)
