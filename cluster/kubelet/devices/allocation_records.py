"""Stores device plugin allocations on disk, so that they survive a kubelet restart."""

from __future__ import annotations

import os
from collections.abc import Iterable

from actors import state_files
from cluster.kubelet.devices.allocations import Allocation, Given


class AllocationRecords:
    """The device plugin allocations of a node's pods, saved in `DATA/device_manager_state`."""

    def __init__(self, data_dir: str) -> None:
        self._path = os.path.join(data_dir, "device_manager_state")
        remedy = "delete this node's pods that use devices, then remove the file and its spare"
        found = state_files.read_record(self._path, dict, remedy) or {"pods": {}, "resources": []}
        self.resources: list[str] = found["resources"]
        """The resources that plugins have registered on this node."""
        self._pods: dict[str, dict[str, list[Allocation]]] = {
            uid: {name: [Allocation(**each) for each in listed] for name, listed in given.items()}
            for uid, given in found["pods"].items()
        }

    def of_pod(self, uid: str) -> Given:
        return self._pods.get(uid, {})

    def pods(self) -> set[str]:
        return set(self._pods)

    def users(self, resource: str, devices: set[str]) -> set[str]:
        """Return the UIDs of the pods that use any of these devices."""
        return {
            uid
            for uid, given in self._pods.items()
            for each in _all(given)
            if each.resource == resource and devices & set(each.devices)
        }

    def used(self, resource: str) -> set[str]:
        every = (each for given in self._pods.values() for each in _all(given))
        return {device for each in every if each.resource == resource for device in each.devices}

    def add(self, uid: str, container: str, allocation: Allocation) -> None:
        self._pods.setdefault(uid, {}).setdefault(container, []).append(allocation)
        self._save()

    def drop(self, uid: str) -> None:
        if self._pods.pop(uid, None) is not None:
            self._save()

    def know(self, resource: str) -> None:
        if resource not in self.resources:
            self.resources.append(resource)
            self._save()

    def _save(self) -> None:
        pods = {
            uid: {name: [each.to_dict() for each in listed] for name, listed in given.items()}
            for uid, given in self._pods.items()
        }
        state_files.write_record(self._path, {"pods": pods, "resources": self.resources})


def _all(given: Given) -> Iterable[Allocation]:
    return (each for listed in given.values() for each in listed)
