"""The framework for your own controllers: see docs/reference/api-reference.md."""

from raykube import _platform

_platform.check()

from cluster.controllers.framework import Context
from cluster.controllers.program import (
    ApiError,
    Controller,
    Manager,
    Result,
    Watch,
    custom_resource,
    main,
    meta,
    run_controllers,
)
from cluster.controllers.removal import remove

__all__ = [
    "ApiError",
    "Context",
    "Controller",
    "Manager",
    "Result",
    "Watch",
    "custom_resource",
    "main",
    "meta",
    "remove",
    "run_controllers",
]
