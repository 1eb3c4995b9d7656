"""Structural schemas, which describe the objects of a CustomResourceDefinition.

This package parses and checks a schema, and applies it to objects: pruning, defaulting, validation
and CEL rules. The rest of a CRD is in `cluster.machinery.customresources`, and the CEL language is
in `cluster.machinery.cel`.
"""

from cluster.machinery.structural.schema import Structural, parse

__all__ = ["Structural", "parse"]
