"""Runs the operator of a stress profile as a local process."""

from __future__ import annotations

import base64
import contextlib
import json
from collections.abc import Iterator
from pathlib import Path

from actors import state_files
from cluster.cli.errors import USAGE, CommandError
from cluster.compose import ClusterSpec
from cluster.lab.operator_tests.process import OperatorProcess
from cluster.lab.stress.profile import Profile
from cluster.lab.stress.usage import OPERATOR_USER
from cluster.lifecycle.certificate_renewal import authority_of
from cluster.machinery.codec import yaml_codec


@contextlib.contextmanager
def running(cluster: ClusterSpec, profile: Profile) -> Iterator[OperatorProcess | None]:
    """Run `spec.operator.command`, if the profile has one, during the `with` block."""
    if not (command := profile.operator.get("command")):
        yield None
        return
    kubeconfig = Path(cluster.path("stress-operator.kubeconfig"))
    log = Path(cluster.path("logs", "stress-operator.log"))
    environment = {**profile.operator["environment"], "KUBECONFIG": str(kubeconfig)}
    process = OperatorProcess(command, environment, str(profile.directory), log)
    log.unlink(missing_ok=True)
    state_files.write_durable(kubeconfig, _kubeconfig(cluster))
    with contextlib.ExitStack() as stack:
        stack.callback(kubeconfig.unlink)
        stack.callback(process.kill)
        try:
            process.start()
        except OSError as error:
            hint = "spec.operator.command runs in the directory of the profile"
            raise CommandError(f"cannot run the operator: {error}", hint=hint, code=USAGE) from None
        yield process


def _kubeconfig(cluster: ClusterSpec) -> bytes:
    """Return an administrator's kubeconfig with its own user, whose requests can be counted."""
    pair = authority_of(cluster).issue(OPERATOR_USER, ["system:masters"])
    config = yaml_codec.decode(Path(cluster.path("kubeconfig")).read_bytes())
    config["users"][0]["user"] = {
        "client-certificate-data": base64.b64encode(pair.certificate).decode(),
        "client-key-data": base64.b64encode(pair.key).decode(),
    }
    return json.dumps(config).encode()
