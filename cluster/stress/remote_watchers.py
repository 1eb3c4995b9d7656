"""The location of load generators in the actor specs of older releases."""

from cluster.lab.stress.remote_watchers import Watchers

__all__ = ["Watchers"]
