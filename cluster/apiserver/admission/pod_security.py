"""PodSecurity: applies the Pod Security Standards according to namespace labels.

A violation in a pod can cause a rejection, an audit annotation or a warning. Workloads such as
Deployments are never rejected. The config is a PodSecurityConfiguration with `defaults` for each
mode, and `exemptions` with `usernames`, `namespaces` and `runtimeClasses`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from cluster.apiserver.admission.chain import Review
from cluster.apiserver.admission.pod_security_metrics import PodSecurityMetrics
from cluster.machinery import podsecurity, status
from cluster.machinery.meta import Object
from cluster.machinery.podsecurity import Level
from cluster.machinery.podsecurity.policy import PREFIX
from cluster.storage import offload

FindLabels = Callable[[str], Awaitable[Mapping[str, str]]]
"""Returns the labels of a namespace."""
ListPods = Callable[[str], Sequence[Object]]
WORKLOADS: Mapping[str, tuple[str, ...]] = {
    "replicationcontrollers": ("spec", "template"),
    "podtemplates": ("template",),
    "deployments.apps": ("spec", "template"),
    "replicasets.apps": ("spec", "template"),
    "statefulsets.apps": ("spec", "template"),
    "daemonsets.apps": ("spec", "template"),
    "jobs.batch": ("spec", "template"),
    "cronjobs.batch": ("spec", "jobTemplate", "spec", "template"),
}
NO_POLICY = podsecurity.read({}, {})
MAX_PODS = 3000
"""The number of pods that are checked when a namespace's level changes, as in Kubernetes."""
MAX_TOLD = 10


class PodSecurity:
    """The PodSecurity admission plugin. The `pods` callback lists the pods of a namespace."""

    def __init__(
        self,
        find_labels: FindLabels,
        pods: ListPods,
        config: Mapping[str, Any],
        metrics: PodSecurityMetrics,
    ) -> None:
        self._metrics = metrics
        self._find_labels, self._pods = find_labels, pods
        self._defaults: Mapping[str, str] = config.get("defaults") or {}
        self._exempt: Mapping[str, Sequence[str]] = config.get("exemptions") or {}

    async def __call__(self, review: Review) -> None:
        if review.new is None or review.operation not in ("create", "update"):
            return
        key = review.resource.group_resource
        if key == "pods":
            if review.subresource in ("", "ephemeralcontainers"):
                await self._pod(review, review.new)
        elif key == "namespaces":
            if not review.subresource:
                self._namespace(review, review.new)
        elif key in WORKLOADS and not review.subresource:
            await self._workload(review, review.new, WORKLOADS[key])

    async def _policy(self, namespace: str) -> podsecurity.Policy:
        labels = await self._find_labels(namespace)
        if not self._defaults and not any(key.startswith(PREFIX) for key in labels):
            return NO_POLICY
        return podsecurity.read(labels, self._defaults)

    def _exempts(self, review: Review, spec: Object) -> bool:
        is_exempt = (
            review.namespace in (self._exempt.get("namespaces") or ())
            or review.user.name in (self._exempt.get("usernames") or ())
            or spec.get("runtimeClassName") in (self._exempt.get("runtimeClasses") or ())
        )
        if is_exempt:
            self._metrics.exempted(review)
        return is_exempt

    async def _pod(self, review: Review, pod: Object) -> None:
        spec = pod.get("spec") or {}
        if self._exempts(review, spec) or not _significant(review):
            return
        policy = await self._policy(review.namespace)
        review.annotations["pod-security.kubernetes.io/enforce-policy"] = str(policy.enforce)
        if policy is NO_POLICY:
            self._metrics.evaluated(review, "enforce", policy.enforce, "allow")
            return
        found = await offload.compute(podsecurity.violations, pod["metadata"], spec, policy.enforce)
        self._metrics.evaluated(review, "enforce", policy.enforce, "deny" if found else "allow")
        await self._audit(review, pod["metadata"], spec, policy.audit)
        if found:
            text = f'violates PodSecurity "{policy.enforce}": {found}'
            raise status.forbidden(review.resource, review.name, text)
        await self._warn(review, pod["metadata"], spec, policy.warn)

    async def _workload(self, review: Review, obj: Object, path: Sequence[str]) -> None:
        template: Any = obj
        for step in path:
            template = (template or {}).get(step)
        spec = (template or {}).get("spec")
        if not spec or self._exempts(review, spec):
            return
        policy = await self._policy(review.namespace)
        if policy is NO_POLICY:
            return
        metadata = (template or {}).get("metadata") or {}
        await self._audit(review, metadata, spec, policy.audit)
        await self._warn(review, metadata, spec, policy.warn)

    async def _audit(self, review: Review, metadata: Object, spec: Object, level: Level) -> None:
        found = await offload.compute(podsecurity.violations, metadata, spec, level)
        if found:
            self._metrics.evaluated(review, "audit", level, "deny")
            key = "pod-security.kubernetes.io/audit-violations"
            review.annotations[key] = f'would violate PodSecurity "{level}": {found}'

    async def _warn(self, review: Review, metadata: Object, spec: Object, level: Level) -> None:
        found = await offload.compute(podsecurity.violations, metadata, spec, level)
        if found:
            self._metrics.evaluated(review, "warn", level, "deny")
            review.warn(f'would violate PodSecurity "{level}": {found}')

    def _namespace(self, review: Review, new: Object) -> None:
        """Validate a namespace's labels, and warn about existing pods that violate the level."""
        labels = new["metadata"].get("labels") or {}
        had = ((review.old or {}).get("metadata") or {}).get("labels") or {}
        causes = podsecurity.problems(labels)
        if causes and (review.old is None or causes != podsecurity.problems(had)):
            raise status.invalid("Namespace", review.name, causes)
        level = podsecurity.read(labels, self._defaults).enforce
        if review.old is None or level == podsecurity.read(had, self._defaults).enforce:
            return
        if level.name == "privileged" or review.name in (self._exempt.get("namespaces") or ()):
            return
        told: dict[str, list[str]] = {}
        for pod in self._pods(review.name)[:MAX_PODS]:
            found = podsecurity.violations(pod["metadata"], pod.get("spec") or {}, level)
            if found:
                told.setdefault(_reasons(found), []).append(pod["metadata"]["name"])
        if told:
            review.warn(
                f'existing pods in namespace "{review.name}" violate the new PodSecurity enforce '
                f'level "{level}"'
            )
        for reasons, names in sorted(told.items(), key=lambda item: item[1])[:MAX_TOLD]:
            more = len(names) - 1
            others = f" (and {more} other pod{'s' if more > 1 else ''})" if more else ""
            review.warn(f"{names[0]}{others}: {reasons}")


def _reasons(found: str) -> str:
    """Strip the parenthesized details from a list of policy violations."""
    shown, depth = [], 0
    for char in found:
        depth += (char == "(") - (char == ")")
        if depth == 0 and char != ")":
            shown.append(char)
    return "".join(shown).replace(" ,", ",").strip()


def _significant(review: Review) -> bool:
    """Return whether an update changes any field that the Pod Security checks read."""
    if review.old is None or review.new is None or review.subresource == "ephemeralcontainers":
        return True
    new, old = review.new, review.old
    annotations = [(o.get("metadata") or {}).get("annotations") or {} for o in (new, old)]
    unchecked = ("activeDeadlineSeconds", "tolerations", "schedulingGates")
    specs = [
        {k: v for k, v in (o.get("spec") or {}).items() if k not in unchecked} for o in (new, old)
    ]
    return annotations[0] != annotations[1] or specs[0] != specs[1]
