"""Observes what our image store does with a case, with the privileges of this process."""

from __future__ import annotations

import io
import tempfile
from dataclasses import replace
from pathlib import Path

from fuzz.container_images import trees
from fuzz.container_images.comparison import Pulled, Unpacked
from fuzz.container_images.layer_cases import LayerCase
from fuzz.container_images.mock_images import digest
from fuzz.container_images.mock_registry import MockRegistry
from fuzz.container_images.registry_cases import RegistryCase

from actors.seams import SystemClock, system_seams
from cluster.engine.images import flattening, layers, settings
from cluster.engine.images.documents import BadImage
from cluster.engine.images.layers import Bounds, UnpackTotals
from cluster.engine.images.names import parse
from cluster.engine.images.pulling import Puller
from cluster.engine.images.store import ImageStore
from cluster.engine.images.transfers import Transfers
from cluster.engine.interface.images import PullFailed
from cluster.engine.system import linux


def unpack(case: LayerCase, parent: Path, *, may_mount: bool) -> dict[str, Unpacked]:
    """Unpack the layers, and return the result of each way in which a node combines them."""
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        stack: list[str] = []
        totals = UnpackTotals()
        for layer in case.layers:
            top = tempfile.mkdtemp(dir=directory)
            try:
                layers.unpack(
                    io.BytesIO(layer.blob), top, Bounds(), totals, digest(layer.tar), stack
                )
            except BadImage as error:
                return {"unpacking": Unpacked(error=str(error))}
            stack.insert(0, top)
        view = tempfile.mkdtemp(dir=directory)
        flattening.flatten(stack, view)
        results = {"copy": Unpacked(trees.describe(Path(view)))}
        if may_mount and not totals.portable_whiteouts:
            stack.append(tempfile.mkdtemp(dir=directory))  # overlayfs needs at least two layers.
            linux.mount("overlay", view, "overlay", options=f"lowerdir={':'.join(stack)}")
            try:
                results["overlayfs"] = Unpacked(trees.describe(Path(view)))
            finally:
                linux.unmount(view, linux.MNT_DETACH)
        return results


class _ImpatientClock(SystemClock):
    async def sleep(self, duration_s: float) -> None:
        await super().sleep(0)


async def pull(mock: MockRegistry, case: RegistryCase, parent: Path) -> Pulled:
    mock.play(case)
    registries = settings.parse({mock.host: {"plain_http": True, "mirrors": mock.mirror_urls}})
    seams = replace(system_seams(), clock=_ImpatientClock())
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        puller = Puller(seams, ImageStore(directory), registries, Bounds(), Transfers())
        try:
            image = await puller.pull(parse(mock.reference), mock.credentials)
        except PullFailed as error:
            return Pulled(error=str(error))
        finally:
            assert not mock.leaks, f"{case}: a redirect's target got credentials: {mock.leaks}"
    return Pulled(mock.image.labels[image.image_id])
