"""Generated pods behave as they did on upstream's kubelet with containerd, in every mode."""

from __future__ import annotations

from pathlib import Path

import pytest
from fuzz.containers import clusters, comparison, privileges

SAMPLE_SIZE = 14


def sample(recorded: comparison.Results) -> list[int]:
    """Choose the pods that together show the most distinct facts."""
    remaining = {
        seed: {fact for fact in facts.items() if f"pod-{seed}" not in fact[1]}
        for seed, facts in recorded.items()
    }
    seeds: list[int] = []
    seen: set[tuple[str, str]] = set()
    for _ in range(SAMPLE_SIZE):
        seeds.append(max(remaining, key=lambda seed: len(remaining[seed] - seen)))
        seen |= remaining.pop(seeds[-1])
    return seeds


@pytest.mark.cluster
@pytest.mark.timeout(3600)
@pytest.mark.needs("host-profiles", "runc", "cgroups", "x86-64")
@pytest.mark.parametrize("mode", clusters.MODES)
@pytest.mark.parametrize("extent", ["sample", pytest.param("all", marks=pytest.mark.more)])
def test_pods_differ_from_containerd_only_by_missing_privileges(mode: str, extent: str) -> None:
    recorded = comparison.recorded()
    seeds = sample(recorded) if extent == "sample" else [*recorded]
    print("seeds", seeds)
    results = comparison.portable(comparison.results_of(clusters.run_raykube(mode, seeds)))
    assert [*results] == seeds
    differences = comparison.compare(mode, recorded, results)
    assert [str(each) for each in differences if not each.cause] == []


@pytest.mark.parametrize("mode", clusters.MODES)
@pytest.mark.parametrize(
    ("fact", "upstream", "raykube"),
    [
        ("limit.memory", "67108864", "none"),
        ("devices.missing", "", "all others"),
        ("exec.disconnect.job", "yes", "no"),
        ("write./volume", "Read-only file system", "yes"),
        ("user.ids", "1000:1000", "0:0"),
        ("error", "timed out", "timed out"),
    ],
)
def test_no_missing_privilege_excuses_a_bug(
    mode: str, fact: str, upstream: str, raykube: str
) -> None:
    (difference,) = comparison.compare(mode, {0: {fact: upstream}}, {0: {fact: raykube}})
    assert difference.cause == ""


def test_the_manual_lists_each_missing_privilege() -> None:
    page = (Path(__file__).parents[2] / "docs/reference/containers.md").read_text()
    assert [each for each in privileges.CONSEQUENCES if f"| {each.privilege} |" not in page] == []
