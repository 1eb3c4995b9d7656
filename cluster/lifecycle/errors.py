"""The errors of lifecycle operations."""


class LifecycleError(Exception):
    """An operation has failed. `hint` says what to do next, and `code` is the exit code."""

    code = 1

    def __init__(self, message: str, *, hint: str = "") -> None:
        super().__init__(message)
        self.hint = hint


class InvalidRequest(LifecycleError):
    """The options are invalid, or do not fit the cluster."""

    code = 2


class NoCluster(LifecycleError):
    """No cluster has this name."""

    code = 3


class AlreadyExists(LifecycleError):
    """The cluster's name, addresses or data are in use."""

    code = 4


class NotReady(LifecycleError):
    """A component did not become ready in time."""

    code = 5


class ClusterStopped(LifecycleError):
    """The operation needs a running cluster."""

    code = 6


class UnusableBackup(LifecycleError):
    """A backup is damaged, or cannot be decrypted."""


class SpecLost(LifecycleError):
    """A cluster's `cluster.json` is missing or damaged."""


class KeyLost(LifecycleError):
    """One of a cluster's permanent keys is missing or damaged."""


class StoreLost(LifecycleError):
    """Too few members of a store have its data."""


class UnfinishedOperation(LifecycleError):
    """An interrupted operation must be finished first."""


class HostDown(LifecycleError):
    """The operation needs a host that is not in the Ray cluster, and has changed no component."""
