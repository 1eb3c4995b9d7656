"""Validates the user of a container whose pod does not set `runAsUser`. Does no I/O."""

from __future__ import annotations

from cluster.engine.interface.containers import ContainerSpec, RuntimeFailure


def refuse_root(spec: ContainerSpec, user: str) -> None:
    """Enforce runAsNonRoot for the image's user, with upstream's messages."""
    if not spec.must_not_be_root or spec.uid is not None:
        return
    if user and not user.isdecimal():
        cause = f"image has non-numeric user ({user}), cannot verify user is non-root"
    elif not user or int(user) == 0:
        cause = "image will run as root"
    else:
        return
    text = f"container has runAsNonRoot and {cause} (container: {spec.name})"
    raise RuntimeFailure("CreateContainerConfigError", text)
