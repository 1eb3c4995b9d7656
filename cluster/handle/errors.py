"""The errors that separate failures of the cluster from the results of a user's commands."""

from __future__ import annotations


class InfrastructureError(RuntimeError):
    """An operation on a pod has no result, for a cause outside the pod's own programs."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(reason, message)  # Ray pickles an exception by its arguments.
        self.reason = reason
        """A stable code, such as "Evicted"."""
        self.message = message

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}"
