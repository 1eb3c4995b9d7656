"""Validates `raykube up --cloud-provider` and `--load-balancer-pool` before the cluster starts."""

from __future__ import annotations

from typing import Any

from actors.hosts import python_environment
from cluster.cli.creation.up_options import UpOptions
from cluster.cli.errors import USAGE, CommandError
from cluster.machinery import address_pools


def provider(option: str, ray_address: str) -> str:
    """Resolve `--cloud-provider` to its value in the cluster spec. Raises CommandError."""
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
        hint = f"{python_environment.raykube_command()} install-extras aws"
        raise CommandError("the cloud provider aws needs boto3", hint=hint, code=USAGE) from None
    except ValueError as error:
        raise CommandError(str(error), code=USAGE) from None
    return option


def pool(option: str) -> str:
    """Validate the load balancer pool. Raises CommandError for invalid addresses."""
    try:
        if option:
            address_pools.networks(option)
    except ValueError as error:
        hint = "--load-balancer-pool 192.0.2.8-192.0.2.20"
        raise CommandError(f"--load-balancer-pool: {error}", hint=hint, code=USAGE) from None
    return option


def nodes(options: UpOptions) -> tuple[int, bool]:
    """Resolve `--nodes` to a node count, and whether to run one node on every Ray host.

    Raises CommandError.
    """
    if options.nodes != "auto":
        return options.nodes, False
    if options.ray_address and options.cloud_provider not in ("auto", "ray"):
        raise CommandError("--nodes auto needs the cloud provider ray", code=USAGE)
    return 1, bool(options.ray_address)


def shares_resources(options: UpOptions) -> bool:
    """Return whether to reserve pods' resources in Ray.

    The default is False with a private Ray head, because no other Ray tasks run there.
    """
    given = options.share_resources
    return bool(options.ray_address if given is None else given)


def max_nodes(options: UpOptions) -> int:
    """Return --max-nodes. Raises CommandError if the cluster cannot grow to that size."""
    if not (limit := options.max_nodes):
        return 0
    if options.nodes == "auto":
        raise CommandError("--max-nodes cannot be combined with --nodes auto", code=USAGE)
    if not options.ray_address:
        raise CommandError("--max-nodes is for clusters with --ray-address", code=USAGE)
    if limit < options.nodes:
        raise CommandError(f"--max-nodes {limit} is less than --nodes {options.nodes}", code=USAGE)
    return limit


def placement(options: UpOptions) -> dict[str, Any]:
    """Return the fields of the spec that choose among Ray's hosts. Raises CommandError."""
    selector = options.control_plane_selector
    if not options.ray_address and (selector or options.ray_autoscaling or options.min_hosts > 1):
        text = "--control-plane-selector, --ray-autoscaling and --min-hosts need --ray-address"
        raise CommandError(text, code=USAGE)
    if selector:
        from cluster.machinery import errors, selectors

        try:
            selectors.parse_labels(selector)
        except errors.BadRequest as error:
            cause = str(error).replace("<nil>: ", "")
            hint = "write it as for kubectl: 'pool=system' or 'pool in (a,b)'"
            raise CommandError(
                f"--control-plane-selector: {cause}", hint=hint, code=USAGE
            ) from None
    return {
        "control_plane_selector": selector,
        "ray_autoscaling": options.ray_autoscaling if options.ray_address else False,
        "min_hosts": options.min_hosts,
    }
