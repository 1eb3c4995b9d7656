"""An operator that runs in the cluster, as a Deployment from the test's manifests."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence

from cluster.harness.cluster import Cluster
from cluster.machinery import meta
from cluster.operator_tests.definition_file import Deployment

KIND = "deployments.apps"
GRACE_S = 1


class DeployedOperator:
    """An operator that runs as a Deployment. It is killed by removing its pods."""

    ended: Sequence[int] = ()

    def __init__(self, kube: Cluster, deployment: Deployment) -> None:
        self._kube, self._name, self._namespace = kube, deployment.name, deployment.namespace
        self._replicas = 0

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
        selector = ",".join(f"{key}={value}" for key, value in labels.items())
        pods = self._kube.list("pods", self._namespace, selector)
        for pod in pods:
            self._kube.delete("pods", meta.name(pod), self._namespace, grace_period_s=GRACE_S)
        for pod in pods:
            self._kube.wait_gone("pods", meta.name(pod), self._namespace)

    def _scale(self, replicas: int) -> None:
        self._kube.patch(KIND, self._name, {"spec": {"replicas": replicas}}, self._namespace)

    def tend(self) -> None:
        """Do nothing: the kubelet restarts the operator."""

    @property
    def last_output(self) -> str:
        """Return the operator's log, or the previous container's log if the current one is
        empty.
        """
        return self._said() or self._said("--previous")

    def _said(self, *more: str) -> str:
        words = ("logs", "--tail=15", "-n", self._namespace, f"deployment/{self._name}", *more)
        try:
            return self._kube.kubectl(*words)
        except (OSError, subprocess.CalledProcessError) as error:
            return f"(its log cannot be read: {error})"
