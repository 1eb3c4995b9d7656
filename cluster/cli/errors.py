"""The error that terminates a command, and the exit codes."""

from __future__ import annotations

from cluster.lifecycle.errors import LifecycleError

OK, FAILED, USAGE, NO_CLUSTER, EXISTS, NOT_READY, STOPPED, INTERRUPTED = 0, 1, 2, 3, 4, 5, 6, 130

EXIT_CODES = """\b
Exit codes:
  0    done
  1    failed; the message says why and what to do next
  2    wrong usage
  3    no cluster of that name
  4    a cluster of that name exists already
  5    the cluster is not ready, or did not become ready in time
  6    the cluster is stopped
  130  interrupted"""


class CommandError(LifecycleError):
    """An error of the command itself. It is printed as `raykube: message`, followed by a hint."""

    def __init__(self, message: str, *, hint: str = "", code: int = FAILED) -> None:
        super().__init__(message, hint=hint)
        self.code = code
