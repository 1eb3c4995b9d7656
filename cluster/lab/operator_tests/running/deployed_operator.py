"""An operator that runs in the cluster, as a Deployment from the test's manifests."""

from __future__ import annotations

import contextlib
import time

from cluster.handle.cluster import Cluster
from cluster.lab.operator_tests.definition_file import Deployment
from cluster.lab.operator_tests.process import LAST_LINES
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

KIND = "deployments.apps"
GRACE_S = 1
POLL_S = 1.0
LOG_LINES_MAX = 5000


class DeployedOperator:
    """An operator that runs as a Deployment. It is killed by removing its pods."""

    def __init__(self, kube: Cluster, deployment: Deployment) -> None:
        self._kube, self._name, self._namespace = kube, deployment.name, deployment.namespace
        self._replicas, self._selector, self._polled_s, self._output = 0, "", 0.0, ""
        self._exits: dict[tuple[str, str, str], int] = {}

    @property
    def ended(self) -> list[int]:
        return [*self._exits.values()]

    @property
    def user(self) -> str:
        found = self._kube.get(KIND, self._name, self._namespace)
        pod = found["spec"]["template"]["spec"]
        return f"system:serviceaccount:{self._namespace}:{pod.get('serviceAccountName', 'default')}"

    def start(self) -> None:
        self._scale(self._replicas)

    def kill(self) -> None:
        found = self._kube.wait(KIND, self._name, namespace=self._namespace)
        self._replicas = self._replicas or found["spec"]["replicas"]
        self._scale(0)
        labels = found["spec"]["selector"]["matchLabels"]
        self._selector = ",".join(f"{key}={value}" for key, value in labels.items())
        pods = self._pods()
        for pod in pods:
            self._kube.delete("pods", meta.name(pod), self._namespace, grace_period_s=GRACE_S)
        for pod in pods:
            self._kube.wait_gone("pods", meta.name(pod), self._namespace)

    def _scale(self, replicas: int) -> None:
        self._kube.patch(KIND, self._name, {"spec": {"replicas": replicas}}, self._namespace)

    def _pods(self) -> list[Object]:
        return self._kube.list("pods", self._namespace, self._selector)

    def tend(self) -> None:
        """Record the exits of containers. The kubelet restarts them."""
        if time.monotonic() < self._polled_s + POLL_S:
            return
        self._polled_s = time.monotonic()
        for pod in self._pods():
            for container in pod["status"].get("containerStatuses", ()):
                for state in ("state", "lastState"):
                    if end := container.get(state, {}).get("terminated"):
                        key = meta.name(pod), container["name"], end.get("finishedAt")
                        self._exits[key] = end["exitCode"]

    def read_output(self) -> str:
        before, self._output = self._output, self._logs(LOG_LINES_MAX)
        return self._output.removeprefix(before)

    @property
    def last_output(self) -> str:
        return self._logs(LAST_LINES)

    def _logs(self, lines: int) -> str:
        output = ""
        for pod in self._pods():
            for container in pod["spec"]["containers"]:
                for previous in (True, False):
                    with contextlib.suppress(ApiError):  # The container has not run yet.
                        output += self._kube.logs(
                            meta.name(pod), self._namespace, container=container["name"],
                            tail=lines, previous=previous,
                        )  # fmt: skip
        return output
