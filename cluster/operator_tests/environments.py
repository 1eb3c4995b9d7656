"""The environment of a run: its own cluster, with the operator running outside or inside it."""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from cluster.harness.cluster import Cluster
from cluster.harness.dev import dev_cluster
from cluster.harness.full import NAME, full_cluster
from cluster.operator_tests.definition_file import OperatorTest
from cluster.operator_tests.deployed_operator import DeployedOperator
from cluster.operator_tests.process import OperatorProcess
from cluster.operator_tests.record import POLICY


class Operator(Protocol):
    @property
    def ended(self) -> Sequence[int]:
        """The exit codes from each time that the operator exited without being killed."""
        ...

    @property
    def user(self) -> str:
        """The user that the operator authenticates as."""
        ...

    def start(self) -> None:
        """Start the operator. Raises OSError on failure."""
        ...

    def kill(self) -> None: ...

    def tend(self) -> None:
        """Restart the operator if it has exited."""
        ...

    @property
    def last_output(self) -> str: ...


@dataclass(frozen=True)
class RunEnvironment:
    kube: Cluster
    audit_log: Path
    operator: Operator


@contextlib.contextmanager
def ground(test: OperatorTest, folder: str) -> Iterator[RunEnvironment]:
    """Set up the cluster and the operator, and remove both when the block exits."""
    made = _beside(test, folder) if test.command else _inside(test)
    with made as found:
        try:
            yield found
        finally:
            if test.command:
                found.operator.kill()


@contextlib.contextmanager
def _beside(test: OperatorTest, folder: str) -> Iterator[RunEnvironment]:
    with dev_cluster(audit_policy=POLICY) as kube:
        home = Path(kube.kubeconfig).parent
        (temporary := home / "operator-tmp").mkdir()  # Killed operators leave files there.
        environment = {
            **test.environment,
            "KUBECONFIG": str(home / "operator.kubeconfig"),
            "TMPDIR": str(temporary),
        }
        operator = OperatorProcess(test.command, environment, folder, home / "operator.log")
        yield RunEnvironment(kube, home / "audit.log", operator)


@contextlib.contextmanager
def _inside(test: OperatorTest) -> Iterator[RunEnvironment]:
    with tempfile.NamedTemporaryFile("w", suffix=".yaml", encoding="utf-8") as policy:
        policy.write(POLICY.replace("NAMESPACE", test.deployment.namespace))
        policy.flush()
        with full_cluster("--nodes", "1", "--audit-policy", policy.name) as kube:
            logs = Path(kube.kubeconfig).parent / NAME / "logs"
            operator = DeployedOperator(kube, test.deployment)
            yield RunEnvironment(kube, logs / "api-server-0-audit.log", operator)
