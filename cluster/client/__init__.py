"""The API client: transport, verbs, informers, work queues, leader election and events.

This package holds what a component needs to read, watch and write objects over HTTP. Decisions
about particular kinds (controllers, scheduler, kubelet) and server code belong elsewhere.
"""

from cluster.client.config import ClientConfig
from cluster.client.elected import Elected
from cluster.client.errors import ClientError, Closed, UnknownOutcome, Unreachable
from cluster.client.events import EventRecorder
from cluster.client.informer import Informer
from cluster.client.informers import Informers
from cluster.client.leader_election import LeaderElector
from cluster.client.rest import Client
from cluster.client.workqueue import QueueClosed, WorkQueue

__all__ = [
    "Client",
    "ClientConfig",
    "ClientError",
    "Closed",
    "Elected",
    "EventRecorder",
    "Informer",
    "Informers",
    "LeaderElector",
    "QueueClosed",
    "UnknownOutcome",
    "Unreachable",
    "WorkQueue",
]
