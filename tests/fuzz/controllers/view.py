"""Describes a scenario's objects without generated names, UIDs and times. Does no I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

from cluster.machinery import meta
from cluster.machinery.meta import Object

View = dict[str, dict[str, str]]
"""The fields of each object. Interchangeable objects share an entry, which has a count."""
Objects = Mapping[str, list[Object]]
"""By resource."""

SERIAL = "controller.kubernetes.io/pod-deletion-cost"
"""Numbers the started pods, and thereby replaces the random choice of a scale-down."""
INTERCHANGEABLE = "interchangeable"
"""A Service with this label has its endpoints counted: any endpoint may get another zone's hint."""
_PLACED = "pod-template-generation"
_REVISION = "deployment.kubernetes.io/revision"
_UNSTABLE = {"message", "uid", "resourceVersion", "lastPhaseTransitionTime", "timeAdded"}
_WARNINGS = {
    "AmbiguousSelector", "ClaimLost", "FailedAttachVolume", "FailedBinding", "FailedCreate",
    "OwnerRefInvalidNamespace", "ReconcileError", "VolumeFailedDelete", "VolumeMismatch",
}  # fmt: skip
"""The warnings to compare. Others also report transient states."""
_WITH_STATUS = (
    "deployments", "replicasets", "replicationcontrollers", "statefulsets", "daemonsets", "jobs",
    "cronjobs", "horizontalpodautoscalers", "poddisruptionbudgets", "resourcequotas",
    "persistentvolumes", "persistentvolumeclaims", "podtemplates", "resourceclaims",
    "volumeattributesclasses",
)  # fmt: skip
RESOURCES = (
    *_WITH_STATUS, "pods", "nodes", "controllerrevisions", "endpoints", "endpointslices",
    "volumeattachments", "events",
)  # fmt: skip


def text(value: Any) -> str:
    """Format a value compactly, with sorted keys."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{key}:{text(item)}" for key, item in sorted(value.items())) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(text, value)) + "]"
    return str(value)


def changes(old: View, new: View) -> list[str]:
    """Return one line for each object that was added (+), removed (-) or changed (~)."""
    lines = [f"- {name}" for name in sorted(old.keys() - new.keys())]
    for name, after in sorted(new.items()):
        before = old.get(name, {})
        keys = sorted(key for key in {*before, *after} if before.get(key) != after.get(key))
        if keys or name not in old:
            fields = (f"{key}={after.get(key, '')}" for key in keys)
            lines.append(" ".join(["~" if name in old else "+", name, *fields]))
    return lines


def describe(objects: Objects) -> View:
    images = {meta.name(each): image(each["data"]) for each in objects["controllerrevisions"]}
    entries = [_object(each, images) for resource in _WITH_STATUS for each in objects[resource]]
    entries += [_pod(pod) for pod in objects["pods"] if not _is_placed_daemon(pod)]
    entries += [(node_text(node, objects["pods"]), {}) for node in objects["nodes"]]
    for each in objects["controllerrevisions"]:
        entries.append((f"Revision/{each['revision']}", {"image": images[meta.name(each)]}))
    for each in objects["volumeattachments"]:
        spec = each["spec"]
        volume = spec["source"]["persistentVolumeName"]
        entries.append((f"Attachment/{volume}@{spec['nodeName']}", {}))
    entries += [*_endpoints(objects["endpoints"]), *_slices(objects["endpointslices"])]
    counts = Counter(name for name, _ in entries)
    view: View = {}
    for name, fields in entries:
        view[name] = {key: text(value) for key, value in _stable(fields).items()}
        if counts[name] > 1:
            view[name]["count"] = str(counts[name])
    for event in objects["events"]:
        if event["reason"] in _WARNINGS:
            view[f"Warning/{event['involvedObject']['kind']}/{event['reason']}"] = {}
    return view


def image(obj: Object) -> str:
    return obj["spec"].get("template", obj)["spec"]["containers"][0]["image"]


def is_deleting(obj: Object) -> bool:
    return "deletionTimestamp" in obj["metadata"]


def annotation(obj: Object, key: str) -> str:
    return obj["metadata"].get("annotations", {}).get(key, "")


def pod_text(pod: Object) -> str:
    """Describe a pod so that the pods of both control planes sort in the same order."""
    name, fields = _pod(pod)
    return name + text(_stable(fields))


def node_text(node: Object, pods: list[Object]) -> str:
    """Describe a node and its daemon pods without its name: rollouts visit nodes in any order."""
    taints = node.get("spec", {}).get("taints", ())
    labels = node["metadata"]["labels"]
    daemons = [p for p in pods if _is_placed_daemon(p) and target_node(p) == meta.name(node)]
    parts = [
        *sorted(f"{taint['key'].rpartition('/')[2]}:{taint['effect']}" for taint in taints),
        *(labels[key] for key in ("pool", "beta.kubernetes.io/os") if key in labels),
        *node.get("spec", {}).get("podCIDRs", ()),
        *sorted(volume["name"] for volume in node["status"].get("volumesAttached", ())),
        *sorted(f"{image(pod)}/{_pod_state(pod)}" for pod in daemons),
    ]
    return f"Node{text(parts)}"


def target_node(pod: Object) -> str:
    """Return the node that a pod is bound to, or that a daemon pod was created for."""
    if not _is_placed_daemon(pod):
        return pod["spec"].get("nodeName", "")
    required = pod["spec"]["affinity"]["nodeAffinity"][
        "requiredDuringSchedulingIgnoredDuringExecution"
    ]
    return required["nodeSelectorTerms"][0]["matchFields"][0]["values"][0]


def _is_placed_daemon(pod: Object) -> bool:
    return _PLACED in pod["metadata"].get("labels", {})


def _stable(value: Any) -> Any:
    """Remove empty and unstable fields, and reduce each time to its presence."""
    if isinstance(value, list):
        return [_stable(item) for item in value]
    if not isinstance(value, dict):
        return value
    fields = {key: _stable(item) for key, item in value.items() if key not in _UNSTABLE}
    return {key: "set" if key.endswith("Time") else item for key, item in fields.items() if item}


def _owners(obj: Object) -> str:
    return "+".join(sorted(owner["kind"] for owner in obj["metadata"].get("ownerReferences", ())))


def _pod_state(pod: Object) -> str:
    parts = (
        "Ready" if meta.condition_is(pod, "Ready") else pod["status"]["phase"],
        is_deleting(pod) and "deleting",
        meta.finalizers(pod) and "tracked",
        (meta.condition(pod, "DisruptionTarget") or {}).get("reason"),
    )
    return "/".join(filter(None, parts))


def _pod(pod: Object) -> tuple[str, Object]:
    metadata, spec = pod["metadata"], pod["spec"]
    name = spec.get("hostname", "") if "generateName" in metadata else metadata["name"]
    if job := metadata.get("labels", {}).get("job-name", "").partition("-")[2]:
        name = _run_name(job)
    serial = annotation(pod, SERIAL)
    identity = "/".join(filter(None, ("Pod", name, image(pod), serial)))
    fields = {
        "is": _pod_state(pod),
        "of": _owners(pod),
        "label": metadata.get("labels", {}).get("statefulset.kubernetes.io/pod-name"),
        "failures": annotation(pod, "batch.kubernetes.io/job-index-failure-count"),
        "claims": len(pod["status"].get("resourceClaimStatuses", ())),
    }
    return (identity, fields) if serial else (identity + text(_stable(fields)), {})


def _run_name(minutes: str) -> str:
    """Name a CronJob's run after the minute of its schedule."""
    return f"run{int(minutes) % 60}"


def _object(obj: Object, images: Mapping[str, str]) -> tuple[str, Object]:
    kind, name, spec = obj["kind"], meta.name(obj), obj.get("spec", {})
    fields = dict(obj.get("status", {}))
    for condition in fields.pop("conditions", None) or ():
        fields[condition["type"]] = f"{condition['status']}/{condition.get('reason', '')}"
    observed = fields.pop("observedGeneration", None)
    if kind != "HorizontalPodAutoscaler":  # Upstream's autoscaler does not set the field.
        fields["observed"] = observed is not None and observed == obj["metadata"].get("generation")
    fields |= {
        "size": spec.get("replicas"),
        "of": _owners(obj),
        "deleting": is_deleting(obj),
        "revision": annotation(obj, _REVISION),
        "volume": spec.get("volumeName"),
        "claim": spec.get("claimRef", {}).get("name"),
        "provisioner": annotation(obj, "volume.kubernetes.io/storage-provisioner"),
    }
    for key in ("currentRevision", "updateRevision"):
        fields[key] = images.get(fields.get(key, ""))
    if kind == "ReplicaSet" and "pod-template-hash" in obj["metadata"].get("labels", {}):
        # The Deployment's status has the sums of the other fields.
        return f"{kind}/{image(obj)}/{fields['revision']}", {
            "size": fields["size"],
            "of": fields["of"],
        }
    if kind == "ResourceQuota" and name == "refusal":
        return f"{kind}/{name}", {"enforced": "used" in fields}
    if kind == "CronJob":
        fields["active"] = len(fields.get("active", ()))
    elif kind == "Job" and "-" in name:
        name = _run_name(name.partition("-")[2])
    elif kind == "ResourceClaim":
        name = obj["metadata"].get("generateName", name)
        fields["finalizers"] = len(meta.finalizers(obj))
    return f"{kind}/{name}", fields


def _ports(holder: Object) -> list[str]:
    return sorted(f"{port.get('name', '')}:{port['port']}" for port in holder.get("ports") or ())


def _labels(obj: Object) -> list[str]:
    return sorted(key.rpartition("/")[2] for key in obj["metadata"].get("labels", ()))


def _endpoints(every: list[Object]) -> Iterator[tuple[str, Object]]:
    """Describe each address with all of its ports, however the subsets group them."""
    for endpoints in every:
        yield f"Endpoints/{meta.name(endpoints)}", {"labels": _labels(endpoints)}
        by_address: dict[str, Object] = {}
        for subset in endpoints.get("subsets", ()):
            for part in ("addresses", "notReadyAddresses"):
                for address in subset.get(part, ()):
                    fields = by_address.setdefault(f"Address/{address['ip']}", {"ports": []})
                    fields["ports"] = sorted([*fields["ports"], *_ports(subset)])
                    fields |= {"ready": part == "addresses", "hostname": address.get("hostname")}
        yield from by_address.items()


def _slices(every: list[Object]) -> Iterator[tuple[str, Object]]:
    for item in every:
        shared = {"labels": _labels(item), "note": annotation(item, "note"), "of": _owners(item)}
        for endpoint in item.get("endpoints") or ():
            fields = {key: endpoint.get(key) for key in ("hostname", "zone", "hints")}
            name = f"Endpoint/{endpoint['addresses'][0]}{text(_ports(item))}"
            if INTERCHANGEABLE in shared["labels"]:
                yield f"Endpoint{text(_stable(fields | endpoint['conditions']))}", {}
                continue
            yield name, shared | fields | endpoint["conditions"]
