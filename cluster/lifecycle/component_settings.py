"""Checks a user's component settings before any component starts.

The checks use the components' own code, which is slow to import and is loaded only if needed.
"""

from __future__ import annotations

import math
import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from actors.placement import Machine
from actors.seams import system_seams
from actors.seams.network import is_address
from actors.settings import read
from cluster.compose import ClusterSpec, servers, user_settings
from cluster.lifecycle.errors import InvalidRequest
from cluster.machinery import config_files
from cluster.machinery.config_files import FieldError

if TYPE_CHECKING:
    from cluster.scheduler.plugins.registry import Registry

_HINT = "see `raykube docs settings`"
_PATH_SUFFIXES = ("_file", "_config", "kubeconfig")
_POSITIVE = ("max_connections", "snapshot_entries")
FIELDS = {name: each.fields for name, each in user_settings.COMPONENTS.items()}


def parse(settings: Any) -> dict[str, Any]:
    """Check the names and types of settings, and make their paths absolute. Raises FieldError."""
    config_files.check(settings, FIELDS, "settings", closed=True)
    return {
        name: _converted(values or {}, FIELDS[name], f"settings.{name}")
        for name, values in settings.items()
    }


def _converted(value: Any, expected: Any, field: str) -> Any:
    if value is None:
        return None
    config_files.check(value, expected, field)  # The check of a mapping skips its empty values.
    if isinstance(expected, dict):
        return {
            name: _converted(each, expected.get(name, str), f"{field}.{name}")
            for name, each in value.items()
            if each is not None or field.count(".") == 1  # There, null removes a saved setting.
        }
    if isinstance(expected, list):
        return [_converted(each, expected[0], f"{field}[{n}]") for n, each in enumerate(value)]
    if expected in (int, float) and not 0 <= expected(value) < math.inf:
        raise FieldError(field, f"{field}: expected a number that is not negative, found {value}")
    if value == 0 and field.endswith(_POSITIVE):
        raise FieldError(field, f"{field}: expected a positive number, or null for the default")
    if value and field.endswith(_PATH_SUFFIXES):
        return os.path.abspath(os.path.expanduser(str(value)))
    return expected(value)


def check(cluster: ClusterSpec) -> None:
    """Raise InvalidRequest if a component on this host would reject the cluster's settings."""
    if not cluster.settings and not cluster.scheduler_configuration:
        return
    try:
        settings = parse(cluster.settings)
        if "api-server" in settings:
            _check_api_server(cluster, settings["api-server"])
        if "scheduler" in settings or cluster.scheduler_configuration:
            from cluster.scheduler.plugins.profiles import settings_of

            settings_of(cluster.scheduler_configuration or None, scheduler_registry(settings))
        for upstream in settings.get("dns", {}).get("upstreams", ()):
            _check_name_server(upstream)
    except KeyError as error:
        raise InvalidRequest(f"invalid settings: {error} is required", hint=_HINT) from None
    except (OSError, ValueError) as error:
        raise InvalidRequest(f"invalid settings: {error}", hint=_HINT) from None


def check_hosts(cluster: ClusterSpec, hosts: Sequence[Machine]) -> None:
    """Check that Ray's workers on these hosts have the settings' files and plugins."""
    from actors.hosts import ray as ray_host

    for host in hosts if cluster.settings else ():
        try:
            ray_host.ask(host, f"{__name__}:{check.__name__}", cluster)
        except InvalidRequest as error:
            hint = "every host of the control plane needs these files and modules"
            raise InvalidRequest(f"{host.address}: {error}", hint=hint) from None


def scheduler_registry(settings: user_settings.Settings) -> Registry:
    """Return the built-in scheduler plugins and the user's. Raises InvalidRequest."""
    from cluster.scheduler.plugins.registry import Registry

    registry = Registry()
    for plugin in settings.get("scheduler", {}).get("plugins", ()):
        try:
            registry.load([plugin])
        except (ImportError, AttributeError, SyntaxError, TypeError, ValueError) as error:
            hint = "write module:Class, and install the module or add its directory to PYTHONPATH"
            text = f"failed to load the scheduler plugin {plugin}: {error}"
            raise InvalidRequest(text, hint=hint) from None
    return registry


def _check_name_server(address: str) -> None:
    host, _, port = address.partition(":")
    if not is_address(address) and not (is_address(host) and port.isdecimal()):
        raise ValueError(f"dns.upstreams: expected IP or IP:PORT, found {address}")


def _check_api_server(cluster: ClusterSpec, values: Mapping[str, Any]) -> None:
    from cluster.apiserver import security
    from cluster.apiserver.admission import selection
    from cluster.apiserver.settings import ApiServerSettings
    from cluster.apiserver.tracing import configuration

    if "audit" in values and not cluster.audit_policy:
        raise ValueError("api-server.audit has no effect without --audit-policy")
    derived = {"name": "", "address": "", "tls": {}, "service_cidr": ""}
    settings = read(ApiServerSettings, {**derived, **values})
    issuer = (settings.service_account or {}).get("issuer") or servers.issuer(cluster)
    security.check(system_seams(), settings, issuer)
    selection.read(
        settings.enable_admission_plugins,
        settings.disable_admission_plugins,
        settings.admission_control_config_file,
    )
    if settings.tracing_config:
        configuration.load(settings.tracing_config)
