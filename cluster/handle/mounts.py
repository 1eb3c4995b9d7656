"""The volumes of `Cluster.run`. This module does no I/O."""

from __future__ import annotations

import os
from dataclasses import dataclass

from cluster.machinery.meta import Object


@dataclass(frozen=True)
class Mount:
    """A value of the option `mounts`, whose keys are paths in the container.

    `source` holds the fields of a Kubernetes volume, and `sub_path` selects a part of the volume.
    """

    source: Object
    read_only: bool = False
    sub_path: str = ""

    @classmethod
    def image(cls, reference: str, *, sub_path: str = "") -> Mount:
        """Mount an image's files read-only. Each host stores the files once."""
        return cls({"image": {"reference": reference}}, True, sub_path)

    @classmethod
    def claim(cls, name: str, *, read_only: bool = False, sub_path: str = "") -> Mount:
        """Mount a PersistentVolumeClaim of the pod's namespace."""
        return cls({"persistentVolumeClaim": {"claimName": name}}, read_only, sub_path)

    @classmethod
    def config_map(cls, name: str, *, sub_path: str = "") -> Mount:
        """Mount a read-only directory with a file for each key of a ConfigMap."""
        return cls({"configMap": {"name": name}}, True, sub_path)

    @classmethod
    def secret(cls, name: str, *, sub_path: str = "") -> Mount:
        """Mount a read-only directory with a file for each key of a Secret."""
        return cls({"secret": {"secretName": name}}, True, sub_path)

    @classmethod
    def host_path(
        cls, directory: str | os.PathLike[str], *, read_only: bool = True, sub_path: str = ""
    ) -> Mount:
        """Mount an existing directory of the pod's host, which need not be the caller's host."""
        if not os.path.isabs(directory):
            raise ValueError(f"expected an absolute path on the pod's host, found {directory}")
        # Without a type, a misspelled path would become an empty directory.
        source = {"path": os.fspath(directory), "type": "Directory"}
        return cls({"hostPath": source}, read_only, sub_path)

    @classmethod
    def scratch(cls, size: int | str | None = None, *, in_memory: bool = False) -> Mount:
        """Mount an empty directory that is deleted with the pod."""
        source = {"medium": "Memory"} if in_memory else {}
        if size is not None:
            source["sizeLimit"] = str(size)
        return cls({"emptyDir": source})
