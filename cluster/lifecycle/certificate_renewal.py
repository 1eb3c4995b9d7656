"""Renews the certificates of a running cluster, on all its hosts.

A renewed certificate keeps its user and names. Each component reports the expiry of the
certificates that it has loaded, so a repeated run continues with the components that are left.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any

from actors import added, certificates, control, state_files
from actors.component import ActorSpec
from actors.control import messages
from cluster import pki
from cluster.compose import ClusterSpec, per_host
from cluster.compose.actor_spec_builder import FRONT_PROXY
from cluster.compose.adding import EXPERIMENT_CONTROLLER
from cluster.lifecycle import intents, rolling_restart, startup, status, supervisors, upgrade
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.directory import (
    certificate_files,
    clusters,
    kubeconfig,
    kubeconfig_exports,
)
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.hosts import reexec
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress
from cluster.pki import Authority, KeyPair

WAIT_S, RESTART_S = 300.0, 10.0
"""The time limit of a renewal, and the additional time for each component."""
_READERS_OF_CLIENT_FILES = (EXPERIMENT_CONTROLLER, per_host.BACKUP)
Reissue = Callable[[bytes], KeyPair]


def renew(name: str, within_s: float, progress: Progress) -> bool:
    """Renew the certificates that expire within this time, and return whether there were any."""
    with intents.exclusive(clusters.load(name).folder, progress):
        cluster = clusters.load(name)
        certificate_files.check_clock(cluster)
        upgrade.ensure_supervisor(cluster, Deadline(WAIT_S), progress)
        limit_s = time.time() + within_s
        if pending := intents.find(cluster.folder, Operation.RENEW):
            limit_s = max(limit_s, pending.details["limit_s"])
        local = [
            each.name
            for each in certificate_files.issued(cluster)
            if each.ends.timestamp() <= limit_s or each.begins.timestamp() > time.time()
        ]
        picture = startup.components(cluster.folder)
        if not (pending or local or _due_components(picture, limit_s)):
            return False
        if not picture:
            hint = "if the cluster is stopped, `raykube start` issues new certificates"
            raise LifecycleError("the supervisor does not respond", hint=hint)
        if all("certificates_expire_s" in entry for entry in picture.values()):
            # A repeated run skips the certificates that this run issues.
            resumed_s = min(limit_s, math.floor(time.time()) + pki.VALID.total_seconds() - 1)
            intent = Intent(Operation.RENEW, "certificates renew", {"limit_s": resumed_s})
            with intents.running(cluster.folder, intent), supervisors.reporting_errors(name):
                _renew(cluster, local, picture, limit_s, progress)
            return True
    progress.say("The cluster runs an older release. An upgrade renews all its certificates.")
    upgrade.upgrade(name, WAIT_S, progress)
    return True


def _due_components(picture: Mapping[str, Any], limit_s: float) -> list[str]:
    """Return the components with a certificate that expires by `limit_s`, or is not valid yet."""
    expiring = status.with_certificates_until(picture, limit_s)
    premature = status.with_certificates_after(picture, time.time())
    return list(dict.fromkeys(expiring + premature))


def _renew(
    cluster: ClusterSpec,
    local: Sequence[str],
    picture: Mapping[str, Any],
    limit_s: float,
    progress: Progress,
) -> None:
    due = _due_components(picture, limit_s)
    reissue = cache(partial(_reissue, cluster))  # Actors that share a file get the same content.
    with progress.step(f"Renewing the certificates of {len(due)} components"):
        specs = [
            added.from_dict(control.call(cluster.folder, messages.GetSpec(actor)))
            for actor in picture
        ]
        in_specs = {Path(stem).name for spec in specs for stem in certificates.of_actor(spec)}
        _renew_admin(cluster, reissue, progress)
        for name in sorted({*local, "store-client"} - in_specs - {certificate_files.ADMIN}):
            _renew_file(cluster, name, reissue)
        for spec in specs:  # This includes the actors whose hosts are down.
            pems = certificates.of_actor(spec).values()
            expire_s = certificates.first_expiry_s(pems)
            if expire_s and (expire_s <= limit_s or certificates.valid_from_s(pems) > time.time()):
                control.call(cluster.folder, messages.Update(with_new_certificates(spec, reissue)))
    due += [name for name, entry in picture.items() if entry["kind"] in _READERS_OF_CLIENT_FILES]
    # A certificate that expires during a rolling restart would block it too.
    has_expired = bool(_due_components(picture, time.time() + WAIT_S))
    deadline = Deadline(WAIT_S + RESTART_S * len(due))
    rolling_restart.restart_all(cluster, due, deadline, progress, together=has_expired)
    reexec.connect_to_host(cluster)


def with_new_certificates(spec: ActorSpec, reissue: Reissue) -> ActorSpec:
    contents = dict(spec.files)
    for stem, pem in certificates.of_actor(spec).items():
        if certificates.first_expiry_s([pem]):  # It is not a CA.
            pair = reissue(pem)
            contents |= {f"{stem}.crt": pair.certificate, f"{stem}.key": pair.key}
    return replace(spec, files=tuple(contents.items()))


def _reissue(cluster: ClusterSpec, pem: bytes) -> KeyPair:
    old = certificate_files.parse("", pem)
    authority = authority_of(cluster, "front-proxy-ca" if old.user == FRONT_PROXY else "ca")
    return authority.issue(old.user, old.groups, names=old.names)


def authority_of(cluster: ClusterSpec, name: str = "ca") -> Authority:
    """Load a CA of the cluster. Raises LifecycleError if its key is not on this host."""
    try:
        parts = [
            Path(cluster.path("pki", part)).read_bytes() for part in (f"{name}.crt", f"{name}.key")
        ]
    except FileNotFoundError as error:
        hint = "run this on the host of a controller manager"
        raise LifecycleError(
            f"the CA key is not on this host: {error.filename}", hint=hint
        ) from None
    return Authority(KeyPair(*parts))


def _renew_file(cluster: ClusterSpec, name: str, reissue: Reissue) -> None:
    path = Path(cluster.path("pki", f"{name}.crt"))
    pair = reissue(path.read_bytes())
    state_files.write_durable(path.with_suffix(".key"), pair.key)
    state_files.write_durable(path, pair.certificate)


def _renew_admin(cluster: ClusterSpec, reissue: Reissue, progress: Progress) -> None:
    """Update the kubeconfig in the cluster directory and the user's copies."""
    own = Path(cluster.path("kubeconfig"))
    ca, admin = authority_of(cluster).pair.certificate, reissue(kubeconfig.certificate_of(own))
    config = kubeconfig.build(cluster.name, kubeconfig.server_of(own), ca, admin)
    kubeconfig.write(own, config)
    kubeconfig_exports.renew_credentials(cluster, progress)
