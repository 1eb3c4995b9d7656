"""Builds ConversionReview requests for conversion webhooks, and checks the responses."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cluster.machinery.meta import Object
from cluster.machinery.validators import metadata as metadata_rules
from cluster.machinery.validators.field import ErrorList

GROUP = "apiextensions.k8s.io"
_MAY_CHANGE = {"labels": metadata_rules.labels, "annotations": metadata_rules.annotation_map}


class ConversionError(Exception):
    """The webhook's response is unusable. The message gives the reason."""


def review(
    objects: Sequence[object], api_version: str, uid: str, versions: Sequence[str]
) -> Object:
    """Build a ConversionReview request, in the first version that both sides support."""
    known = next((v for v in versions if v in ("v1", "v1beta1")), "v1")
    request = {"uid": uid, "desiredAPIVersion": api_version, "objects": list(objects)}
    return {"kind": "ConversionReview", "apiVersion": f"{GROUP}/{known}", "request": request}


def converted(answer: Object, asked: Object) -> list[Object]:
    """Return the converted objects. Raises ConversionError if they do not match the request."""
    request, response = asked["request"], answer.get("response")
    is_strict = asked["apiVersion"] == f"{GROUP}/v1"  # v1beta1 responses need no type or UID.
    if is_strict and any(answer.get(key) != asked[key] for key in ("apiVersion", "kind")):
        expected, got = (f"{o.get('apiVersion')}, Kind={o.get('kind')}" for o in (asked, answer))
        raise ConversionError(f"expected webhook response of {expected}, got {got}")
    if not isinstance(response, dict):
        raise ConversionError("no response provided")
    if is_strict and response.get("uid") != request["uid"]:
        uid = response.get("uid") or ""
        raise ConversionError(f'expected response.uid="{request["uid"]}", got "{uid}"')
    result = response.get("result") or {}
    if (outcome := result.get("status", "")) != "Success":
        usual = f"response.result.status was '{outcome}', not 'Success'"
        raise ConversionError(str(result.get("message") or usual))
    objects = response.get("convertedObjects") or []
    if len(objects) != len(request["objects"]):
        raise ConversionError(
            f"webhook returned {len(objects)} objects, expected {len(request['objects'])}"
        )
    wanted = request["desiredAPIVersion"]
    checked: list[Object] = []
    try:
        for new, old in zip(objects, request["objects"], strict=True):
            checked.append(_checked(new, old, wanted))
    except ConversionError as error:
        place = f"returned invalid converted object at index {len(checked)}"
        raise ConversionError(f"{place}: {error}") from None
    return checked


def _checked(new: Any, old: Object, api_version: str) -> Object:
    """Check an object that a webhook converted.

    Labels and annotations are the only metadata that the webhook may change.
    """
    if not isinstance(new, dict):
        raise ConversionError("not an object")
    if new.get("apiVersion") != api_version:
        raise ConversionError(f"invalid groupVersion (expected {api_version}, "
                              f"received {new.get('apiVersion')})")  # fmt: skip
    if new.get("kind") != old["kind"]:
        raise ConversionError(f"invalid kind (expected {old['kind']}, "
                              f"received {new.get('kind')})")  # fmt: skip
    metadata = new.get("metadata")
    if metadata == old["metadata"]:
        return {**new, "metadata": old["metadata"]}
    if not isinstance(metadata, dict):
        raise ConversionError(f"invalid metadata of type {type(metadata).__name__}")
    for name in ("name", "namespace", "uid"):
        if metadata.get(name) != old["metadata"].get(name):
            label = "UID" if name == "uid" else name
            raise ConversionError(f"must have the same {label}: {metadata.get(name)!r} != "
                                  f"{old['metadata'].get(name)!r}")  # fmt: skip
    kept = {**old["metadata"]}
    for name in _MAY_CHANGE:
        before = kept.pop(name, None)
        if values := metadata.get(name):
            if values != before and (problem := _why_invalid(name, values)):
                raise ConversionError(f"metadata.{name}: {problem}")
            kept[name] = values
    return {**new, "metadata": kept}


def _why_invalid(field: str, values: Any) -> str:
    if not isinstance(values, dict) or not all(isinstance(v, str) for v in values.values()):
        return "must be a map of strings"
    errors = ErrorList()
    _MAY_CHANGE[field](values, field, errors)
    return errors[0].message if errors else ""
