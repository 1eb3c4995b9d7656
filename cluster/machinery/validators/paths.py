"""Validates paths that must not escape a volume or a directory."""

from __future__ import annotations

from cluster.machinery.validators.field import ErrorList


def no_steps_back(value: str, path: str, errors: ErrorList) -> None:
    """Reject `..` elements."""
    if ".." in value.split("/"):
        errors.invalid(path, value, "must not contain '..'")


def below(value: str, path: str, errors: ErrorList) -> None:
    """Require a relative path without `..` elements."""
    if value.startswith("/"):
        errors.invalid(path, value, "must be a relative path")
    no_steps_back(value, path, errors)


def relative_path(value: str, path: str, errors: ErrorList) -> None:
    """Require a relative path without `..` elements that also does not start with `..`.

    Names that start with `..` are reserved for the kubelet.
    """
    below(value, path, errors)
    if value.startswith("..") and not value.startswith("../"):
        errors.invalid(path, value, "must not start with '..'")
