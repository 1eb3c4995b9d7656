"""Image references. The parser is in `machinery`, because API servers use it too."""

from cluster.machinery.image_names import DEFAULT_REGISTRY, InvalidName, Reference, is_digest, parse

__all__ = ["DEFAULT_REGISTRY", "InvalidName", "Reference", "is_digest", "parse"]
