"""Passes the rules of an I/O fault to a file server, and collects their effects.

As a helper, this module uses the server of the prepared volume in the record's `directory`.
"""

from __future__ import annotations

import socket

from cluster.kubelet.faults.helpers import serving, volume_control
from cluster.kubelet.faults.helpers.serving import Rules, Target


class RemoteRules(serving.Effect):
    def __init__(self, target: Target) -> None:
        super().__init__(target)
        self._rules: Rules = {}
        self._server: socket.socket | None = None

    def apply(self, rules: Rules) -> None:
        self._rules = rules
        if self._server is None:
            self._connect()
        self.tick()

    def _connect(self) -> None:
        self._server = volume_control.connect(self.target.record["directory"])

    def tick(self) -> None:
        if self._server is None:
            return
        try:
            # A process that waits for a delayed operation cannot exit.
            rules = {} if self.target.is_dying() else self._rules
            observed = volume_control.exchange(self._server, {"rules": rules})
        except OSError:
            if self.target.is_dying():
                return
            raise OSError("the file server has exited or does not respond") from None
        for key, counts in observed.items():
            for what, count in counts.items():
                self.observed[key][what] += count

    def close(self) -> None:
        """Do nothing: the server removes the rules when the connection closes."""


if __name__ == "__main__":
    serving.main(RemoteRules)
