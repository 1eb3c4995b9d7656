"""Reads what a test installs: manifests, kustomizations, charts and kubebuilder projects."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from cluster.handle import charts
from cluster.handle.commands import CommandFailed
from cluster.handle.manifests import read_objects
from cluster.lab.operator_tests.definition_file import OperatorTest
from cluster.machinery import meta
from cluster.machinery.errors import MachineryError
from cluster.machinery.meta import Object

DEFINITION = "CustomResourceDefinition"
_ADD_ONS = {"cert-manager.io", "monitoring.coreos.com"}
"""A local operator needs no objects of these groups: the test issues its certificates."""


def load(test: OperatorTest) -> OperatorTest:
    """Add the objects of `install` to a test. Raises ValueError."""
    namespace = test.deployment.namespace or test.namespace or "default"
    own = {("ServiceAccount", test.service_account), ("Deployment", test.deployment.name)}
    paths = {name: Path(test.directory, name) for name in test.install}
    if any(test.helm.values()) and not any(map(charts.is_chart, paths.values())):
        raise ValueError("spec.helm needs a chart in install, which has a Chart.yaml")
    manifests, packaged = list[Object](), list[Object]()
    for name, path in paths.items():
        is_chart, is_project = charts.is_chart(path), (path / "config/default").is_dir()
        try:
            if is_chart:
                objects = charts.render(path, test.helm["release"], namespace, test.helm["values"])
            else:
                objects = read_objects(path / "config/default" if is_project else path)
            if not all(map(meta.name, objects)):
                raise ValueError("each document needs metadata.name")
        except (OSError, ValueError, MachineryError, CommandFailed) as error:
            raise ValueError(f"{name} cannot be installed: {error}") from None
        # Like Helm, the output of `helm template` leaves the namespace to the installer.
        unplaced = [obj for obj in objects if not meta.namespace(obj) and obj["kind"] != DEFINITION]
        if is_chart or any((obj["kind"], meta.name(obj)) in own for obj in unplaced):
            for obj in unplaced:
                obj["metadata"]["namespace"] = namespace
        manifests += objects
        packaged += objects if is_chart or is_project else ()
    if test.command:
        groups = {
            meta.name(obj).partition(".")[2] for obj in manifests if obj["kind"] == DEFINITION
        }
        manifests = [m for m in manifests if m["apiVersion"].split("/")[0] not in _ADD_ONS - groups]
        test = _with_identity(test, packaged)
    return replace(test, manifests=sorted(manifests, key=lambda obj: obj["kind"] != DEFINITION))


def _with_identity(test: OperatorTest, packaged: Sequence[Object]) -> OperatorTest:
    """Give the program the account of the package's only Deployment, so that roles are tested."""
    match [obj for obj in packaged if obj["kind"] == "Deployment"]:
        case [{"spec": {"template": {"spec": {"serviceAccountName": str(account)}}}} as deployment]:
            if not test.service_account:
                return replace(test, service_account=account, namespace=meta.namespace(deployment))
    return test
