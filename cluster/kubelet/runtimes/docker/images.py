"""Implements `images.ImageService` over the Engine API.

The daemon may hold the user's own images. This node therefore records the images that it pulls, and
treats all others as pinned so that they are never garbage-collected.
"""

from __future__ import annotations

import json
import os
from dataclasses import replace

from actors import state_files
from cluster.engine.interface.images import Credentials, Image, PullFailed
from cluster.kubelet.runtimes.docker import messages
from cluster.kubelet.runtimes.docker.engine import Engine, EngineError


class DockerImages:
    def __init__(self, engine: Engine, data_dir: str, pinned: str = "") -> None:
        """Create the service. `pinned` names an image that is kept even if no container uses it."""
        self._engine, self._pinned = engine, pinned
        self._pulled = _PullRecords(os.path.join(data_dir, "pulled-images.json"))

    async def find(self, reference: str) -> Image | None:
        try:
            found = await self._engine.call("GET", f"/images/{reference}/json")
            return self._marked(messages.image(found))
        except EngineError as error:
            if error.is_unknown_id:
                return None
            raise PullFailed(error.message) from error

    async def pull(self, reference: str, credentials: Credentials | None) -> Image:
        query = {"fromImage": tagged(reference)}
        headers = {"X-Registry-Auth": messages.auth(credentials)} if credentials else {}
        before, last = {image.id for image in await self.list()}, b""
        try:
            async with self._engine.open(
                "POST", "/images/create", query, None, headers
            ) as response:
                while piece := await response.chunk():
                    *lines, last = (last + piece).split(b"\n")
                    for line in lines:
                        _check(line)
        except EngineError as error:
            raise PullFailed(error.message) from error
        _check(last)
        found = await self.find(reference)
        if found is None:
            raise PullFailed(f"image {reference} is missing after it was pulled")
        if found.id not in before or found.id in self._pulled:
            self._pulled.add(found.id, [*found.tags, *found.digests])
        return found

    async def list(self) -> list[Image]:
        found = await self._engine.call("GET", "/images/json")
        return [self._marked(messages.image(each)) for each in found]

    def _marked(self, image: Image) -> Image:
        """Mark an image as pinned, unless this node pulled it and no user has tagged it since."""
        names = {*image.tags, *image.digests}
        is_own = image.id in self._pulled and names <= self._pulled.names(image.id)
        return replace(image, pinned=self._pinned in names or not is_own)

    async def remove(self, image_id: str) -> None:
        try:
            await self._engine.call("DELETE", f"/images/{image_id}", {"force": "true"})
        except EngineError as error:
            if not error.is_unknown_id:
                raise
        self._pulled.forget(image_id)

    async def in_use(self) -> set[str]:
        found = await self._engine.call("GET", "/containers/json", {"all": "true"})
        return {each["ImageID"] for each in found}


class _PullRecords:
    """A file that lists the Docker images that this node has pulled, and the names they had
    then.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._known: dict[str, list[str]] = state_files.read_disposable_json(path, dict) or {}

    def __contains__(self, image_id: str) -> bool:
        return image_id in self._known

    def names(self, image_id: str) -> set[str]:
        return set(self._known.get(image_id, ()))

    def add(self, image_id: str, names: list[str]) -> None:
        self._known[image_id] = sorted({*names, *self.names(image_id)})
        state_files.write_disposable_json(self._path, self._known)

    def forget(self, image_id: str) -> None:
        if self._known.pop(image_id, None) is not None:
            state_files.write_disposable_json(self._path, self._known)


def tagged(reference: str) -> str:
    """Add the tag `latest` to an untagged name, because Docker would otherwise pull all tags."""
    last = reference.rpartition("/")[2]
    return reference if "@" in reference or ":" in last else f"{reference}:latest"


def _check(line: bytes) -> None:
    """Raise PullFailed if a line of the progress stream is an error."""
    told = json.loads(line) if line.strip() else {}
    if "error" in told:
        raise PullFailed(str(told["error"]))
