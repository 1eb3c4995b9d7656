"""The operations that can run in a child process, and their encoding as its arguments."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import get_args

PROGRAM = "cluster.lifecycle"


@dataclass(frozen=True)
class Start:
    """Start the cluster unless it is running, and wait until it is ready."""


@dataclass(frozen=True)
class Connect:
    """Return the kubeconfig of a cluster that is not stopped."""


@dataclass(frozen=True)
class Delete:
    pass


@dataclass(frozen=True)
class Kill:
    component: str
    hold_s: float


@dataclass(frozen=True)
class Release:
    component: str


@dataclass(frozen=True)
class RenewCertificates:
    within_s: float


@dataclass(frozen=True)
class ReplaceMember:
    member: str
    if_foreign: bool = False
    """Set by the supervisors of older releases, until they are upgraded."""


@dataclass(frozen=True)
class ReplaceHost:
    host: str


@dataclass(frozen=True)
class ReconcilePlacement:
    first_move: str
    """The occasion, for the log. The operation plans all its moves itself."""


@dataclass(frozen=True)
class TakeOver:
    pass


Request = (
    Start
    | Connect
    | Delete
    | Kill
    | Release
    | RenewCertificates
    | ReplaceMember
    | ReplaceHost
    | ReconcilePlacement
    | TakeOver
)


def arguments(cluster: str, request: Request, ray_address: str = "") -> tuple[str, ...]:
    """Return the arguments with which Python runs a request."""
    return "-m", PROGRAM, type(request).__name__, json.dumps(asdict(request)), ray_address, cluster


def decode(kind: str, fields: str) -> Request:
    types = {each.__name__: each for each in get_args(Request)}
    request: Request = types[kind](**json.loads(fields))
    return request
