"""Builds OpenAPI documents from the schema tables: v3 per group version, v2 as one document.

It also encodes v2 as protobuf for older versions of kubectl. The API server serves and caches the
documents.
"""

from cluster.machinery.openapi.custom import CustomSchema
from cluster.machinery.openapi.gnostic import encode as encode_v2_protobuf
from cluster.machinery.openapi.merging import merged, trimmed, upgraded
from cluster.machinery.openapi.schemas import Describe
from cluster.machinery.openapi.v2 import document as v2_document
from cluster.machinery.openapi.v3 import document as v3_document
from cluster.machinery.openapi.v3 import paths_by_group_version

__all__ = [
    "CustomSchema",
    "Describe",
    "encode_v2_protobuf",
    "merged",
    "paths_by_group_version",
    "trimmed",
    "upgraded",
    "v2_document",
    "v3_document",
]
