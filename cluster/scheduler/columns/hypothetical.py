"""A view of nodes with pods added or removed, which leaves the scheduler's cache unchanged."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np
from numpy.typing import NDArray

from cluster.machinery.host_ports import Port
from cluster.scheduler.columns.columns import Columns
from cluster.scheduler.columns.table import Numbers
from cluster.scheduler.columns.view import View
from cluster.scheduler.model.pod_info import PodInfo


class Hypothetical(View):
    """A view of nodes in which pods can be added or removed without changing the columns.

    A change affects only the resources and host ports of the pod's own node. The view is therefore
    valid only for plugins with scope NODE or PODS.
    """

    def __init__(self, columns: Columns, rows: NDArray[np.intp]) -> None:
        super().__init__(columns, rows)
        self._requested: dict[str, Numbers] = {}
        self._ports: dict[Port, Numbers] = {}

    def requested(self, resource: str) -> Numbers:
        if resource not in self._requested:
            self._requested[resource] = super().requested(resource).copy()
        return self._requested[resource]

    def port_users(self, port: Port) -> Numbers:
        if port not in self._ports:
            users = self.columns.ports.get(port)
            taken = 0 if users is None else users.array[self.rows]
            self._ports[port] = np.zeros(self.size, np.int64) + taken
        return self._ports[port]

    def ports(self) -> Iterable[Port]:
        return {**self.columns.ports, **self._ports}

    def account(self, changes: Iterable[tuple[int, PodInfo]], sign: int) -> None:
        """Add pods to the view's nodes if `sign` is 1, or remove them if it is -1.

        Each change is a node's position in the view and a pod.
        """
        alike: dict[tuple[tuple[str, int], ...], list[int]] = {}
        for place, pod in changes:
            alike.setdefault(pod.wanted, []).append(place)
            for port in pod.ports:
                self.port_users(port)[place] += sign
        for requests, places in alike.items():
            for name, number in (*requests, ("pods", 1)):
                np.add.at(self.requested(name), places, sign * number)
