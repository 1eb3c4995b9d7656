"""Reads and validates the settings files of `raykube up` before the cluster starts.

An invalid file raises CommandError. The validating modules are slow to import, so they are imported
only if a file is given.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from cluster.cli.errors import USAGE, CommandError
from cluster.lifecycle import component_settings
from cluster.machinery import config_files
from cluster.machinery.meta import Object


def registries(path: str | None) -> Object:
    if not path:
        return {}
    from cluster.engine.images import settings

    return _read(path, settings.check_file, "see `raykube docs images`")[0]


def kubelet(path: str | None) -> Object:
    if not path:
        return {}
    from cluster.kubelet import configuration

    hint = "see kubelet.config.k8s.io/v1beta1 KubeletConfiguration"
    parsed: Object = _read(path, configuration.parse, hint, configuration.FIELDS, lenient=True)[1]
    return parsed


def scheduler(path: str | None, settings: Object | None = None) -> Object:
    if not path:
        return {}
    from cluster.scheduler.plugins import schema
    from cluster.scheduler.plugins.profiles import settings_of

    def validate(document: Object) -> None:
        registry = component_settings.scheduler_registry(settings or {})
        schema.check_types(document)
        for warning in schema.ignored_fields(document, registry):
            located = config_files.locate(warning, Path(path).read_bytes(), path)
            click.echo(f"warning: {located}", err=True)
        settings_of(document, registry)

    return _read(path, validate, "see kubescheduler.config.k8s.io/v1 KubeSchedulerConfiguration")[0]


def cloud(path: str | None, provider: str) -> Object:
    if not path:
        return {}
    from cluster.cloud import providers

    return _read(path, lambda given: providers.check(provider, given), "see `raykube docs cloud`")[
        0
    ]


def audit_policy(path: str | None) -> str:
    """Validate an audit policy file and return its path."""
    if not path:
        return ""
    from cluster.apiserver.audit.policy import FIELDS, Policy

    _read(path, Policy, "see audit.k8s.io/v1 Policy", FIELDS, lenient=True)
    return path


def _read(
    path: str,
    use: Callable[[Object], Any],
    hint: str,
    fields: config_files.Fields | None = None,
    *,
    lenient: bool = False,
) -> tuple[Object, Any]:
    """Read a settings file, and return the parsed object and the result of passing it to `use`."""
    data = Path(path).read_bytes()
    try:
        return config_files.read(
            data, path, lambda given: (given, use(given)), fields, lenient=lenient
        )
    except ValueError as error:
        raise CommandError(str(error), hint=hint, code=USAGE) from None
    except (TypeError, AttributeError, KeyError) as error:
        raise CommandError(f"{path}: {error}", hint=hint, code=USAGE) from error
