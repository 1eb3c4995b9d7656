"""Settings of components: what is refused, and the page that lists them."""

from __future__ import annotations

import importlib
import runpy
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import pytest
import syntax

from actors.placement import Machine
from actors.settings import POSITIVE, read
from cluster import compose

ROOT = Path(__file__).parents[2]


@dataclass(frozen=True, kw_only=True)
class OvenSettings:
    name: str
    """Of this oven."""
    heat_up_s: Annotated[float, POSITIVE] = 600.0
    """How long it heats up."""
    doors: int = 1
    """How many it has."""


def test_settings_have_their_types_and_defaults() -> None:
    assert read(OvenSettings, {"name": "a", "doors": "0"}) == OvenSettings(name="a", doors=0)
    found = read(OvenSettings, {"name": "a", "heat_up_s": 0, "doors": None})
    assert found == OvenSettings(name="a")


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"name": "a", "heatup_s": 1}, "Oven has no setting heatup_s: did you mean heat_up_s?"),
        ({"name": "a", "colour": 1}, "no setting colour: expected one of doors, heat_up_s, name"),
        ({"doors": 1}, "Oven needs the settings name"),
        ({"name": "a", "doors": "many"}, "doors: invalid literal"),
    ],
)
def test_invalid_settings_are_named(config: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message.replace("?", r"\?")):
        read(OvenSettings, config)


def test_the_components_of_a_cluster_have_all_settings_that_they_are_given() -> None:
    machines = [Machine(f"10.0.0.{number}", str(number), str(number), {}) for number in (1, 2)]
    cluster = compose.ClusterSpec(
        "one", "/nowhere", 16, etcd=True, fleets=1, controller_groups=["job"], pod_networks=True,
        proxy_mode="nftables", audit_policy="policy.yaml", kubelet={"pod_pids_max": 9},
    )  # fmt: skip
    actors = compose.plan(cluster, machines).actors
    read_ones = set()
    for component in (each for actor in actors for each in actor.components):
        module, _, name = component.class_path.partition(":")
        if kind := vars(importlib.import_module(module)).get(f"{name}Settings"):
            read(kind, component.config)
            read_ones.add(name)
    assert {"Member", "Gateway", "ApiServer", "Kubelet", "Fleet"} <= read_ones


def test_the_page_of_settings_is_the_one_that_is_generated() -> None:
    generator = runpy.run_path(str(ROOT / "scripts/generate-settings"))
    with syntax.no_garbage_collection():
        page = generator["page"]()
    assert generator["PAGE"].read_text() == page, "run scripts/generate-settings"
