"""The standard CEL functions and the Kubernetes extensions.

Each module lists the declarations of one library. All functions are pure.
"""

from cluster.machinery.cel.functions import Library
from cluster.machinery.cel.library import (
    authorizer,
    cidrs,
    collections,
    conversions,
    lists,
    names,
    operators,
    optionals,
    quantities,
    regexes,
    strings,
    texts,
    times,
    urls,
    versions,
)

KUBERNETES = Library(
    [
        *operators.OVERLOADS,
        *conversions.OVERLOADS,
        *texts.OVERLOADS,
        *times.OVERLOADS,
        *optionals.OVERLOADS,
        *collections.OVERLOADS,
        *lists.OVERLOADS,
        *strings.OVERLOADS,
        *regexes.OVERLOADS,
        *urls.OVERLOADS,
        *quantities.OVERLOADS,
        *cidrs.OVERLOADS,
        *names.OVERLOADS,
        *versions.OVERLOADS,
        *authorizer.OVERLOADS,
    ]
)
"""Everything that expressions in Kubernetes 1.36 may call."""

__all__ = ["KUBERNETES"]
