"""`raykube up --cloud-provider` and `--load-balancer-pool`, checked before anything is started."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from cluster.cli.errors import USAGE, CommandError
from cluster.cli.options import AUTO
from cluster.machinery import address_pools


def provider(option: str, ray_address: str) -> str:
    """For the cluster's specification. Raises CommandError."""
    if option == "auto":
        return "ray" if ray_address else "local"
    if option == "none":
        return ""
    from cluster.cloud import providers

    try:
        providers.find(option)
        if option == "aws":
            import boto3  # noqa: F401
    except ImportError:
        hint = "pip install 'raykube[aws]'"
        raise CommandError("the cloud provider aws needs boto3", hint=hint, code=USAGE) from None
    except ValueError as error:
        raise CommandError(str(error), code=USAGE) from None
    return option


def pool(option: str) -> str:
    """Raises CommandError for what are no addresses."""
    try:
        if option:
            address_pools.networks(option)
    except ValueError as error:
        hint = "--load-balancer-pool 192.0.2.8-192.0.2.20"
        raise CommandError(f"--load-balancer-pool: {error}", hint=hint, code=USAGE) from None
    return option


def nodes(options: Mapping[str, Any]) -> dict[str, Any]:
    """Fields of the specification. Raises CommandError where machines could not be followed."""
    if options["nodes"] != AUTO:
        return {"nodes": options["nodes"], "each_machine": False}
    if options["ray_address"] and options["cloud_provider"] not in ("auto", "ray"):
        raise CommandError("--nodes auto needs the cloud provider ray", code=USAGE)
    return {"nodes": 1, "each_machine": bool(options["ray_address"])}


def shares_resources(options: Mapping[str, Any]) -> bool:
    """Return whether to reserve in Ray. A private Ray head has no tasks to share with."""
    given = options["share_resources"]
    return bool(options["ray_address"] if given is None else given)


def max_nodes(options: Mapping[str, Any]) -> int:
    """Raises CommandError where no nodes can come."""
    if options["max_nodes"] and options["nodes"] == AUTO:
        raise CommandError("--nodes auto has no --max-nodes: machines have it", code=USAGE)
    option = int(options["max_nodes"])
    if option and not options["ray_address"]:
        raise CommandError("--max-nodes is for clusters with --ray-address", code=USAGE)
    if option and option < int(options["nodes"]):
        text = f"--max-nodes {option} is less than --nodes {options['nodes']}"
        raise CommandError(text, code=USAGE)
    return option
