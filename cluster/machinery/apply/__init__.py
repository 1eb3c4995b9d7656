"""Server-side apply and field management.

This package extracts, compares and merges field sets by a schema, and computes managedFields for
every kind of write. It follows upstream's structured-merge-diff and fieldmanager packages
(KEP-555). Defaulting, validation and storage happen elsewhere.

A field set is a tree in the fieldsV1 format (see `sets`), so stored sets need no decoding.
"""

from __future__ import annotations

from cluster.machinery.apply.builtin import BUILTIN
from cluster.machinery.apply.manager import ApplyConflict, Writer, applied, last_applied, tracked
from cluster.machinery.apply.managers import settle
from cluster.machinery.apply.schema import Versions
from cluster.machinery.apply.undeclared import told as undeclared

__all__ = [
    "BUILTIN",
    "ApplyConflict",
    "Versions",
    "Writer",
    "applied",
    "last_applied",
    "settle",
    "tracked",
    "undeclared",
]
