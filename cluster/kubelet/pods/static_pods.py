"""Runs the static pods that are defined by manifest files, and creates their mirror pods.

Static pods do not need an API server. Changes to a mirror pod have no effect, and a deleted mirror
pod is recreated.
"""

from __future__ import annotations

import hashlib
import json
import logging
import os
from collections.abc import Callable, Mapping

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import Client, ClientError
from cluster.client.pods import remove_now
from cluster.machinery import config_files, defaulting, meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

SOURCE, HASH, SEEN, MIRROR = (
    f"kubernetes.io/config.{name}" for name in ("source", "hash", "seen", "mirror")
)
_SIZE_BYTES_MAX = 1 << 20
_FILES_MAX = 500


class BadManifest(Exception):
    """A file is not a valid pod manifest."""


def parse(data: bytes, node_name: str, now_s: float, path: str = "manifest") -> Object:
    """Parse a YAML or JSON manifest. The pod's UID is a hash of its contents."""
    try:
        pod = config_files.parse(data, path, lenient=True)
    except ValueError as error:
        raise BadManifest(str(error)) from None
    if not isinstance(pod, dict) or (pod.get("apiVersion"), pod.get("kind")) != ("v1", "Pod"):
        raise BadManifest("expected apiVersion v1 and kind Pod")
    metadata, spec = pod.setdefault("metadata", {}), pod.setdefault("spec", {})
    if not metadata.get("name") or not spec.get("containers"):
        raise BadManifest("it needs metadata.name and spec.containers")
    metadata["name"] = f"{metadata['name']}-{node_name}"
    metadata.setdefault("namespace", "default")
    spec["nodeName"] = node_name
    tolerations = spec.setdefault("tolerations", [])
    tolerations.append({"operator": "Exists", "effect": "NoExecute"})
    defaulting.apply(pod)
    text = json.dumps(pod, sort_keys=True)
    uid = hashlib.md5(text.encode(), usedforsecurity=False).hexdigest()
    metadata["uid"] = uid
    own = {SOURCE: "file", HASH: uid, SEEN: meta.format_time(now_s)}
    metadata["annotations"] = (metadata.get("annotations") or {}) | own
    return pod


def is_static(pod: Object) -> bool:
    """Return whether a pod comes from a manifest file.

    Any user can set the annotation, but cannot choose a UID, and the API's UIDs have hyphens.
    """
    metadata = pod["metadata"]
    return HASH in (metadata.get("annotations") or {}) and "-" not in metadata["uid"]


def is_mirror(pod: Object) -> bool:
    return MIRROR in (pod["metadata"].get("annotations") or {})


def full_name(pod: Object) -> str:
    return f"{pod['metadata'].get('namespace', 'default')}/{pod['metadata']['name']}"


def mirror(pod: Object, node: Object) -> Object:
    """Build the mirror pod of a static pod."""
    metadata = {k: v for k, v in pod["metadata"].items() if k in ("name", "namespace", "labels")}
    uid = pod["metadata"]["uid"]
    metadata["annotations"] = pod["metadata"]["annotations"] | {MIRROR: uid}
    owner = {"apiVersion": "v1", "kind": "Node", "name": node["metadata"]["name"]}
    metadata["ownerReferences"] = [owner | {"uid": node["metadata"]["uid"], "controller": True}]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod["spec"]}


class StaticPods:
    """Watches the manifest directory, and calls `on_add(pod)` and `on_remove(uid)` on changes."""

    def __init__(
        self,
        folder: str,
        node_name: str,
        client: Client,
        seams: Seams,
        own_node: Callable[[], Object | None],
        on_add: Callable[[Object], None],
        on_remove: Callable[[str], None],
        period_s: float,
    ) -> None:
        self._folder, self._node_name = folder, node_name
        self._client, self._seams = client, seams
        self._own_node, self._on_add, self._on_remove = own_node, on_add, on_remove
        self._period_s = period_s
        self._read: dict[str, tuple[bytes, Object]] = {}
        self._mirrors: dict[str, Object] = {}
        self._synced = False
        self._tasks = Tasks(seams.clock)

    @property
    def pods(self) -> Mapping[str, Object]:
        """The static pods by UID."""
        return {pod["metadata"]["uid"]: pod for _, pod in self._read.values()}

    def start(self) -> None:
        """Read the files once before returning, and then keep scanning."""
        self.look()
        self._tasks.keep("static pods", self._run)

    async def stop(self) -> None:
        await self._tasks.stop()

    def api_is_known(self) -> None:
        """Record that the initial list of mirror pods has been received from the API server."""
        self._synced = True

    def mirror_of(self, uid: str) -> Object | None:
        """Return a static pod's current mirror pod, or None if there is no matching one."""
        pod = self.pods.get(uid)
        found = self._mirrors.get(full_name(pod)) if pod is not None else None
        return found if found is not None and _hash(found) == uid else None

    def saw_mirror(self, kind: str, pod: Object) -> None:
        """Handle an add, update or delete event of a mirror pod."""
        if kind == "delete":
            self._mirrors.pop(full_name(pod), None)
        else:
            self._mirrors[full_name(pod)] = pod

    async def _run(self) -> None:
        while True:
            await self._seams.clock.sleep(self._period_s)
            self.look()
            if self._synced:
                await self._show()

    def look(self) -> None:
        """Scan the directory. A file that cannot be read leaves its pod unchanged."""
        try:
            names = sorted(n for n in os.listdir(self._folder) if not n.startswith("."))[
                :_FILES_MAX
            ]
        except FileNotFoundError:
            names = []
        for name in [name for name in self._read if name not in names]:
            self._on_remove(self._read.pop(name)[1]["metadata"]["uid"])
        for name in names:
            self._look_at(name)

    def _look_at(self, name: str) -> None:
        known = self._read.get(name)
        try:
            with open(os.path.join(self._folder, name), "rb") as file:
                data = file.read(_SIZE_BYTES_MAX)
            if known is not None and known[0] == data:
                return
            pod = parse(data, self._node_name, self._seams.clock.wall(), name)
        except (BadManifest, OSError) as error:
            log.warning("failed to load static pod %s: %s", name, error)
            return
        old = known[1]["metadata"]["uid"] if known else ""
        self._read[name] = (data, pod)
        if old != pod["metadata"]["uid"]:
            if old:
                self._on_remove(old)
            self._on_add(pod)

    async def _show(self) -> None:
        """Create missing mirror pods, and delete orphaned, outdated and terminating ones."""
        node = self._own_node()
        wanted = {full_name(pod): pod for pod in self.pods.values()}
        try:
            for name, found in list(self._mirrors.items()):
                pod = wanted.get(name)
                fits = pod is not None and _hash(found) == pod["metadata"]["uid"]
                if not fits or found["metadata"].get("deletionTimestamp"):
                    await remove_now(self._client, found)
            for name, pod in wanted.items():
                if name not in self._mirrors and node is not None:
                    await self._create(pod, node)
        except (ApiError, ClientError) as error:
            log.warning("failed to update mirror pods, will retry: %s", error)

    async def _create(self, pod: Object, node: Object) -> None:
        wanted = mirror(pod, node)
        try:
            await self._client.create("pods", wanted, wanted["metadata"]["namespace"])
        except ApiError as error:
            if error.code != 409:  # It exists, and its event will arrive.
                raise


def _hash(found: Object) -> str:
    return str((found["metadata"].get("annotations") or {}).get(MIRROR, ""))
