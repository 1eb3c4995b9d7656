"""Selects the checks for a write, and returns their results as warnings."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice

from cluster.apiserver.admission.chain import Review
from cluster.apiserver.admission.host_warnings import (
    gaps,
    networking,
    pod_annotations,
    pods,
    storage,
)
from cluster.apiserver.admission.host_warnings.gaps import Gap
from cluster.apiserver.admission.host_warnings.nodes import NodeGroups, NodeIndex
from cluster.apiserver.admission.pod_security import WORKLOADS
from cluster.machinery import default_classes, local_volumes, meta, volume_matching
from cluster.machinery.meta import Object
from cluster.storage.cache import ResourceCache

log = logging.getLogger(__name__)

_TEMPLATES = {"pods": (), **WORKLOADS}
_POLICIES = "networkpolicies.networking.k8s.io"
_RESOURCES = {*_TEMPLATES, _POLICIES, "services", "persistentvolumeclaims", "persistentvolumes"}
PLURALS = [each.partition(".")[0] for each in _RESOURCES]
_WARNINGS_MAX = 8
"""More warnings could exceed the size at which the server truncates all of them."""


class HostWarnings:
    """The admission plugin. `list_classes` returns the cached StorageClasses."""

    def __init__(
        self,
        nodes: ResourceCache,
        volumes: ResourceCache,
        list_classes: Callable[[], Sequence[Object]],
    ) -> None:
        self._nodes = NodeIndex(nodes)
        self._volumes = volumes
        self._list_classes = list_classes

    async def __call__(self, review: Review) -> None:
        if review.new is None or review.subresource:
            return
        resource = review.resource.group_resource
        if resource == "pods" and review.old is not None:
            old = review.old["metadata"].get("annotations") or {}
            new = review.new["metadata"].get("annotations") or {}
            for gap in pod_annotations.check_change(old, new):
                review.warn(str(gap.below("metadata")))
        if not _is_relevant(review, review.new):
            return
        try:
            if groups := self._nodes.groups():
                for gap in islice(self._check(resource, review.new, groups), _WARNINGS_MAX):
                    review.warn(str(gap))
        except Exception:  # Advice must never fail a valid write.
            log.exception("failed to compare %s %s with the hosts' features", resource, review.name)

    def _check(self, resource: str, obj: Object, groups: NodeGroups) -> Iterator[Gap]:
        if resource in _TEMPLATES:
            return self._check_workload(resource, obj, groups)
        spec = obj.get("spec") or {}
        if resource == "services":
            missing = gaps.find(partial(networking.check_service, spec), groups)
        elif resource == _POLICIES:
            missing = gaps.find(networking.check_policy, groups, needs_every_node=True)
        elif resource == "persistentvolumes":
            missing = gaps.find(partial(storage.check_source, spec), groups)
        else:
            missing = self._check_claim(obj, groups)
        return (gap.below("spec") for gap in missing)

    def _check_workload(self, resource: str, obj: Object, groups: NodeGroups) -> Iterator[Gap]:
        steps = (*_TEMPLATES[resource], "spec")
        template = obj
        for step in _TEMPLATES[resource]:
            template = template.get(step) or {}
        for gap in pod_annotations.check((template.get("metadata") or {}).get("annotations") or {}):
            yield gap.below(".".join([*_TEMPLATES[resource], "metadata"]))
        pod_spec = template.get("spec") or {}
        is_daemon = resource == "daemonsets.apps"
        missing = gaps.find(
            partial(pods.check, pod_spec),
            groups,
            lambda node: node.may_run(pod_spec),
            needs_every_node=is_daemon,
        )
        spec = obj.get("spec") or {}
        if is_daemon or (spec.get("replicas") or spec.get("parallelism") or 0) > 1:
            missing += networking.check_shared_ports(pod_spec, groups)
        for gap in missing:
            yield gap.below(".".join(steps))
        for path, claim in storage.claim_templates(pod_spec):
            for gap in self._check_claim(claim, groups):
                yield gap.below(".".join([*steps, path, "spec"]))
        for index, claim in enumerate(spec.get("volumeClaimTemplates") or ()):
            for gap in self._check_claim(claim, groups):
                yield gap.below(f"spec.volumeClaimTemplates[{index}].spec")

    def _check_claim(self, template: Object, groups: NodeGroups) -> list[Gap]:
        """Check a claim or a claim template, unless an existing volume can satisfy it."""
        spec = template.get("spec") or {}
        if spec.get("volumeName"):
            return []
        claim = {"metadata": template.get("metadata") or {}, "spec": spec}
        classes = self._list_classes()
        class_name = volume_matching.class_of(claim)
        if default_classes.lacks_storage_class(claim):
            class_name = default_classes.newest(classes, default_classes.STORAGE)
        provisioners = {meta.name(each): each["provisioner"] for each in classes}
        # The class `standard` is created on demand, as a copy of `local`.
        provisioners.setdefault("standard", provisioners.get(local_volumes.CLASS, ""))
        check = partial(storage.check_claim, spec, provisioners.get(class_name, ""))
        missing = gaps.find(check, groups)
        return [] if missing and self._has_free_volume(class_name) else missing

    def _has_free_volume(self, class_name: str) -> bool:
        """Return whether a user has created a volume of this class, which a claim may get."""
        # Most volumes are bound, and need not be decoded.
        free = (each for each in self._volumes.entries("") if b'"phase":"Bound"' not in each.data)
        volumes = (entry.decode() for entry in free)
        static = (each for each in volumes if not local_volumes.is_local(each))
        return any(volume_matching.class_of(each) == class_name for each in static)


def _is_relevant(review: Review, new: Object) -> bool:
    """Return whether a write changes a spec, and has a client that shows warnings."""
    if review.resource.group_resource not in _RESOURCES:
        return False
    is_controller = "system:serviceaccounts:kube-system" in review.user.groups
    if is_controller and new["metadata"].get("ownerReferences"):
        return False  # The user got the same warnings for the owner.
    old = review.old
    return old is None or any(old.get(key) != new.get(key) for key in ("spec", "template"))
