"""Restricts a Chaos Mesh object to its namespace, unless an administrator created it.

The controller has administrator rights, which other users must not gain through it. An admission
policy records the author's rights in the annotation SCOPE, and this module checks the translated
Experiment against them.
"""

from __future__ import annotations

import re
from dataclasses import replace

from cluster.client import Client
from cluster.lab.chaos.mesh import api
from cluster.lab.chaos.spec.experiment import Check, Experiment
from cluster.machinery.meta import Object

SCOPE, CLUSTER, NAMESPACE = "chaos.raykube.dev/scope", "Cluster", "Namespace"
_SERVICE_URL = re.compile(
    r"http://([a-z0-9-]+)\.([a-z0-9-]+)\.svc(?:\.cluster\.local\.?)?(?::([0-9]{1,5}))?(?:[/?].*)?"
)
_ADMINISTRATOR = "needs an author who may create experiments.chaos.raykube.dev"


class NoService(Exception):
    """A check's Service is missing or unsuitable. The error may be temporary."""


def is_unconfined(obj: Object) -> bool:
    return (obj["metadata"].get("annotations") or {}).get(SCOPE) == CLUSTER


async def verified(client: Client, obj: Object) -> Object:
    """Return the object with a verified SCOPE annotation. Raises ApiError or ClientError.

    Without the admission policy, any user could have set the annotation. This function therefore
    tries to lower the scope to the namespace, and the policy reverts that write only if it is
    active.
    """
    if not is_unconfined(obj):
        return obj
    return await api.patch_metadata(client, obj, {"annotations": {SCOPE: NAMESPACE}})


def confined(experiment: Experiment, namespace: str) -> Experiment:
    """Restrict an experiment to a namespace.

    Raises ValueError if it would affect anything outside.
    """
    if others := sorted(experiment.namespaces - {namespace}):
        raise ValueError(f"selecting pods in the namespace {others[0]} {_ADMINISTRATOR}")
    if any(fault.settings.get("oom_score_adj", 0) < 0 for fault in experiment.faults):
        raise ValueError(f"a negative oomScoreAdj {_ADMINISTRATOR}")
    for check in experiment.checks:
        _service(check, namespace)
    # A pod could redirect the probe to the host.
    checks = (
        replace(check, http={**(check.http or {}), "followRedirects": False}, only_pods=True)
        for check in experiment.checks
    )
    return replace(experiment, checks=tuple(checks))


async def verify_services(client: Client, experiment: Experiment, namespace: str) -> None:
    """Raise NoService unless every check targets a Service port that is backed by pods."""
    for check in experiment.checks:
        name, port = _service(check, namespace)
        spec = (await client.find("services", name, namespace) or {}).get("spec", {})
        ports = [p["port"] for p in spec.get("ports", ()) if p.get("protocol", "TCP") == "TCP"]
        if not spec.get("selector") or spec.get("clusterIP", "None") == "None" or port not in ports:
            needs = f"a selector, a cluster IP and the port {port}"
            raise NoService(f"check {check.name} needs a Service {name} with {needs}")


def _service(check: Check, namespace: str) -> tuple[str, int]:
    url = (check.http or {})["url"]
    if not (match := _SERVICE_URL.fullmatch(url)) or match[2] != namespace:
        raise ValueError(f"probing {url} {_ADMINISTRATOR}; use http://NAME.{namespace}.svc")
    return match[1], int(match[3] or 80)
