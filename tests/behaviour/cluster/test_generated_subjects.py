"""Generated applications get the right verdict on a real cluster, as they do in virtual time."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Sequence

import pytest
from cluster_commands import Cluster
from patience import eventually, timeout
from random_cases import first_seed

from campaigns.subjects import experiments, model, real
from cluster.lab.chaos import execution
from cluster.lab.results.records import Result

pytestmark = [pytest.mark.more, pytest.mark.needs("fuse", "pod-networks")]
AT_ONCE = 5


def perform(cluster: Cluster, subjects: Sequence[model.Subject]) -> list[Result]:
    namespaces = {f"subject-{subject.seed}": subject for subject in subjects}

    async def main() -> list[Result]:
        requests = (
            execution.Request(experiments.of_subject(subject, name), subject.seed, b"", "")
            for name, subject in namespaces.items()
        )
        directory = str(cluster.folder)
        return await asyncio.gather(*(execution.perform(directory, r, print) for r in requests))

    try:
        for name, subject in namespaces.items():
            cluster.kubectl("create", "namespace", name)
            eventually(lambda n=name: cluster.out("get", "serviceaccounts", "-n", n, "-o", "name"))
            text = "\n".join(map(json.dumps, real.manifests(subject)))
            cluster.kubectl("create", "-n", name, "-f-", stdin=text)
        for name in namespaces:
            cluster.kubectl("wait", "-n", name, "--for=condition=Ready", "pod", "--all", timeout())
        return asyncio.run(main())
    finally:
        cluster.kubectl("delete", "namespace", *namespaces, timeout(), check=False)


@pytest.mark.timeout(3600)
def test_no_subject_gets_a_wrong_verdict(cluster: Cluster) -> None:
    seed = first_seed()
    print(f"RAYKUBE_SEED={seed}")
    count = int(os.environ.get("RAYKUBE_CASES", "40"))
    subjects = [model.draw(seed + number) for number in range(count)]
    wrong, undecided = [], 0
    for first in range(0, count, AT_ONCE):
        batch = subjects[first : first + AT_ONCE]
        for subject, result in zip(batch, perform(cluster, batch), strict=True):
            print("verdict:", result["verdict"], subject, *result["reasons"][:3], sep="\n  ")
            undecided += result["verdict"] == "Undecided"
            if experiments.is_wrong(subject, result["verdict"]):
                wrong.append((subject, result["claims"]))
    assert not wrong
    # A small sample may exceed the share by chance.
    assert undecided <= 1 + experiments.UNDECIDED_SHARE_MAX * count
