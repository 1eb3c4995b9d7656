"""What a stress test has to meet: a profile that comes with raykube, or a file."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from importlib import resources
from pathlib import Path

from cluster.machinery import config_files
from cluster.machinery.cel.clock import parse_duration
from cluster.machinery.customresources.documents import Documents
from cluster.machinery.meta import Object

KUBERNETES, FAULTS = "kubernetes", "faults"
POD_START = "podStart"


@dataclass(frozen=True)
class Profile:
    p99_s: Mapping[str, float]
    """By verb, and for POD_START."""
    failed_percent: float


def read(name: str) -> Profile:
    """Raises OSError, or ValueError with everything that is wrong."""
    own = resources.files(__package__)
    file = own.joinpath("profiles", f"{name}.yaml") if name in (KUBERNETES, FAULTS) else Path(name)
    return config_files.read(file.read_bytes(), name, parse)


def parse(document: Object) -> Profile:
    """Raises ValueError."""
    definition = resources.files(__package__).joinpath("definition.yaml").read_bytes()
    spec = Documents(definition).read(document)["spec"]
    p99_s = {what: parse_duration(text).seconds for what, text in spec["p99"].items()}
    return Profile(p99_s, spec["failedRequestsPercent"])
