"""Records which images kubelets have pulled and with which credentials, in upstream's format.

`pulled/` has a record per image, and `pulling/` an intent per pull in progress. An image therefore
counts as pulled even if the kubelet was killed before writing the record. Nodes that share an image
store share this directory.
"""

from __future__ import annotations

import contextlib
import glob
import hashlib
import json
import os
from collections import Counter
from collections.abc import Collection, Mapping

from actors import state_files
from actors.seams import Clock
from cluster.kubelet.images.verification import Access, PullAccount, PullSecret
from cluster.machinery import meta
from cluster.machinery.meta import Object

_VERSION = "kubelet.config.k8s.io/v1beta1"


class PullRecords:
    """Stores image pull records in `folder`.

    Several kubelets can share the directory, so each marks its pulls in progress with its `node`
    name.
    """

    def __init__(self, folder: str, node: str, clock: Clock) -> None:
        self._pulled = os.path.join(folder, "pulled")
        self._pulling = os.path.join(folder, "pulling")
        self._node, self._clock = node, clock
        self._count: Counter[str] = Counter()

    def get(self, image_id: str) -> Mapping[str, Access] | None:
        """Return the credentials that may use an image, by repository name.

        Return None if no kubelet has pulled the image.
        """
        try:
            with open(self._record(image_id), encoding="utf-8") as file:
                return _accesses(json.load(file))
        except FileNotFoundError:
            return None
        except (ValueError, TypeError, KeyError, AttributeError):
            return {}  # Corrupt: it was pulled, and credentials must be verified again.

    def put(self, image_id: str, accesses: Mapping[str, Access]) -> None:
        now = meta.format_time(self._clock.wall())
        mapping = {name: _written(access) for name, access in accesses.items()}
        record: Object = {"kind": "ImagePulledRecord", "apiVersion": _VERSION}
        record |= {"lastUpdatedTime": now, "imageRef": image_id, "credentialMapping": mapping}
        self._write(self._record(image_id), record)

    def keep_only(self, image_ids: Collection[str], before_s: float) -> None:
        """Delete the records that predate `before_s`, except those of the given images."""
        kept = {self._record(each) for each in image_ids}
        for path in glob.glob(os.path.join(glob.escape(self._pulled), "sha256-*")):
            with contextlib.suppress(FileNotFoundError):
                if path not in kept and os.stat(path).st_mtime < before_s:
                    os.unlink(path)

    def is_pulling(self, image: str) -> bool:
        return bool(glob.glob(glob.escape(self._note(image, "")) + "*"))

    def begin(self, image: str) -> None:
        """Write an ImagePullIntent file, which marks a pull of this image as in progress."""
        self._count[image] += 1
        note = {"kind": "ImagePullIntent", "apiVersion": _VERSION, "image": image}
        self._write(self._note(image, self._node), note)

    def end(self, image: str, is_known: bool = True) -> None:
        """Remove the marker for a pull in progress, unless the outcome of the pull is unknown."""
        self._count[image] -= 1
        if self._count[image] <= 0:
            del self._count[image]
            if is_known:
                with contextlib.suppress(FileNotFoundError):
                    os.unlink(self._note(image, self._node))

    def _record(self, image_id: str) -> str:
        return os.path.join(self._pulled, _file_name(image_id))

    def _note(self, image: str, node: str) -> str:
        return os.path.join(self._pulling, f"{_file_name(image)}.{node}")

    def _write(self, path: str, value: Object) -> None:
        """Write a file durably, because an image without a record needs no credentials."""
        state_files.make_directory(os.path.dirname(path))
        state_files.write_durable(path, json.dumps(value).encode())


def _file_name(text: str) -> str:
    return f"sha256-{hashlib.sha256(text.encode()).hexdigest()}"


def _accesses(record: Object) -> dict[str, Access]:
    return {name: _read(each) for name, each in (record.get("credentialMapping") or {}).items()}


def _read(given: Object) -> Access:
    secrets = given.get("kubernetesSecrets") or ()
    found = [
        PullSecret(each["namespace"], each["name"], each["uid"], each["credentialHash"])
        for each in secrets
    ]
    accounts = [
        PullAccount(each["namespace"], each["name"], each["uid"])
        for each in given.get("kubernetesServiceAccounts") or ()
    ]
    return Access(bool(given.get("nodePodsAccessible")), tuple(found), tuple(accounts))


def _written(access: Access) -> Object:
    if access.is_public:
        return {"nodePodsAccessible": True}
    secrets = [
        {"uid": each.uid, "namespace": each.namespace, "name": each.name}
        | {"credentialHash": each.credentials_hash}
        for each in access.secrets
    ]
    accounts = [vars(each) for each in access.accounts]
    return {"kubernetesSecrets": secrets, "kubernetesServiceAccounts": accounts}
