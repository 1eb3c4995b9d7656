"""The `/scale` subresource, which reads and writes an object as an autoscaling/v1 Scale."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from cluster.apiserver import bodies, field_managers
from cluster.apiserver.context import Call
from cluster.apiserver.handlers import applying, patching
from cluster.http.messages import Response
from cluster.machinery import apply, nulls, printing, schema, status
from cluster.machinery.apply import BUILTIN, Writer, managers, sets
from cluster.machinery.apply.manager import BEFORE_FIRST_APPLY
from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object
from cluster.machinery.scale import API_VERSION, KIND, at
from cluster.machinery.strategy import keep
from cluster.machinery.validators import metadata
from cluster.machinery.validators.field import ErrorList
from cluster.storage import encoding, offload
from cluster.storage.registry import Validator

_UNSET = -(2**31)
"""The replicas of a custom resource that has none; a patch must replace this value."""


async def get(call: Call) -> Response:
    data = await call.registry.get(call.namespace, call.target.name)
    return await _answer(
        call, await offload.compute_if(offload.is_large(data), json_codec.loads, data)
    )


async def update(call: Call) -> Response:
    """Handle a PUT, which sets the desired replicas."""
    wanted = await offload.compute(bodies.read, call.request, API_VERSION, KIND)
    bodies.require_name(wanted, call.target.name)
    return await _write(call, lambda scale: wanted)


async def patch(call: Call) -> Response:
    """Handle a PATCH of the scale subresource."""
    media_type = patching.media_type(call.request)
    if media_type == applying.APPLY_YAML:
        return await _apply(call)
    if media_type == patching.STRATEGIC_PATCH and call.served.form is not None:
        raise status.unsupported_media_type(patching.FOR_CUSTOM_RESOURCES)
    asked = await offload.compute(patching.parse, call.request, API_VERSION, KIND)
    return await _write(
        call, lambda scale: patching.conform(call.request, asked.apply(scale), scale, asked)
    )


async def _write(call: Call, wanted: Any) -> Response:
    async def change(obj: Object) -> Object:
        scale = await offload.compute(wanted, call.served.scale.scale_of(obj, unset=_UNSET))
        replicas = (scale.get("spec") or {}).get("replicas", 0)
        if replicas == _UNSET:
            path = ".".join(call.served.scale.spec_replicas)
            raise status.bad_request(f'the spec replicas field ".{path}" cannot be empty')
        _refuse_invalid(call, scale)
        old = await offload.compute(encoding.copied, obj)
        call.served.scale.set_replicas(obj, replicas)
        await _track(call, obj, old)
        await call.admit("update", scale, call.served.scale.scale_of(old, unset=0))
        call.served.scale.set_replicas(obj, (scale.get("spec") or {}).get("replicas", 0))
        version = scale["metadata"].get("resourceVersion")
        if version:
            obj["metadata"]["resourceVersion"] = version
        return obj

    return await _written(call, change)


def _refuse_invalid(call: Call, scale: Object) -> None:
    errors = ErrorList()
    metadata.validate(scale, errors)
    for index, name in enumerate(scale["metadata"].get("finalizers") or ()):
        metadata.standard_finalizer(name, f"metadata.finalizers[{index}]", errors)
    errors.not_negative("spec.replicas", (scale.get("spec") or {}).get("replicas"))
    if errors and call.served.form is None:  # A custom resource's own validation reports it.
        raise status.invalid("Scale.autoscaling", call.target.name, errors)


async def _track(call: Call, new: Object, old: Object) -> None:
    """Update managedFields after a write to the scale subresource.

    A replica count of 0 is treated as unset, because a Scale omits it.
    """
    if _has_owner(call, old):
        tracked = await offload.compute(_as_scale, call, new)
        await field_managers.track(call, tracked, await offload.compute(_as_scale, call, old))
        keep(new["metadata"], tracked["metadata"], "managedFields")


def _has_owner(call: Call, obj: Object) -> bool:
    path = ("fieldsV1", *(f"f:{name}" for name in call.served.scale.spec_replicas))
    return any(at(entry, path) is not None for entry in obj["metadata"].get("managedFields") or ())


def _as_scale(call: Call, obj: Object) -> Object:
    """Return a copy of the object in which a replica count of 0 is omitted, as in a Scale."""
    *parents, name = call.served.scale.spec_replicas
    copy: Object = encoding.copied(obj)
    if (at(copy, tuple(parents)) or {}).get(name) == 0:
        del at(copy, tuple(parents))[name]
    return copy


async def _written(call: Call, change: Callable[[Object], Awaitable[Object]]) -> Response:
    """Update the object with `change`, and respond with its Scale."""
    written = await call.registry.update(
        call.namespace,
        call.target.name,
        change,
        subresource="scale",
        dry_run=call.dry_run,
        validate=_validator(call),
    )
    return await _answer(call, await offload.compute(json_codec.loads, written.data))


async def _apply(call: Call) -> Response:
    """Handle a server-side apply of a Scale.

    The replica count and its field managers are stored in the scaled object.
    """
    scale = await offload.compute(applying.document, call.request)
    has_type = bool(scale.get("apiVersion") and scale.get("kind"))
    bodies.require_kind(scale, API_VERSION, KIND)
    try:
        await offload.compute(_check_applied, call, scale)
    except status.ApiError as error:
        if has_type:
            raise
        # Upstream responds with 400 to any configuration without a type. We accept the valid ones.
        raise status.bad_request(str(error)) from error
    sent = scale.get("metadata") or {}
    if sent.get("name"):
        bodies.require_name(scale, call.target.name)
    config: Object = {"apiVersion": call.resource.api_version, "kind": call.resource.kind}
    config |= {"metadata": {"name": call.target.name}}
    if "replicas" in (scale.get("spec") or {}):
        call.served.scale.set_replicas(config, scale["spec"]["replicas"])
    writer = field_managers.writer(call)

    async def change(obj: Object) -> Object:
        new = await call.served.manage_fields(partial(_applied, call, obj, config, writer))
        scale = call.served.scale.scale_of(new, unset=0)
        _refuse_invalid(call, scale | {"metadata": sent | scale["metadata"]})
        if sent.get("resourceVersion"):
            new["metadata"]["resourceVersion"] = sent["resourceVersion"]
        await call.admit("update", scale, call.served.scale.scale_of(obj, unset=0))
        call.served.scale.set_replicas(new, (scale.get("spec") or {}).get("replicas", 0))
        return new

    return await _written(call, change)


def _check_applied(call: Call, scale: Object) -> None:
    """Check an applied Scale like any configuration, although only its replicas are stored."""
    applying.require_declared(call, scale, None, BUILTIN)
    try:
        apply.applied(None, scale, Writer("", API_VERSION, ""), BUILTIN, force=True)
    except ValueError as error:
        raise applying.untyped(call, error) from error
    nulls.resolve(scale.get("metadata") or {}, schema.OBJECT_META)


def _applied(
    call: Call, obj: Object, config: Object, writer: Writer, versions: apply.Versions
) -> Object:
    """Apply a replica count. If the old count has no manager, `before-first-apply` owns it."""
    live = _as_scale(call, obj)
    if at(live, call.served.scale.spec_replicas) and not _has_owner(call, live):
        fields = sets.from_paths(iter([tuple(f"f:{n}" for n in call.served.scale.spec_replicas)]))
        earlier = managers.entry(
            BEFORE_FIRST_APPLY, managers.UPDATE, writer.api_version, writer.time, fields, "scale"
        )
        live["metadata"]["managedFields"] = [*live["metadata"].get("managedFields", ()), earlier]
    return applying.onto(call, live, config, writer, versions)


def _validator(call: Call) -> Validator:
    """Return a validator that presents Scales to admission instead of the scaled objects."""

    async def validate(new: Object, old: Object | None) -> None:
        assert old is not None
        await call.warn_about(new, old)
        scales = [call.served.scale.scale_of(each, unset=0) for each in (new, old)]
        await call.validate("update", *scales)

    return validate


async def _answer(call: Call, obj: Object) -> Response:
    return await call.encoder(printing.SCALE, typed=True).one(
        json_codec.encode(scale_of(call, obj))
    )


def scale_of(call: Call, obj: Object) -> Object:
    """Build an object's Scale. Raises a 500 if it has no replicas field, as in Kubernetes."""
    try:
        return call.served.scale.scale_of(obj)
    except KeyError as error:
        text = f'the spec replicas field "{error.args[0]}" does not exist'
        raise status.internal_error(text) from None
