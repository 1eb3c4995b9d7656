"""Computes an object's quota usage, and decides which quotas track the object.

Amounts are integers in nano units (see `machinery.quantity`), keyed by quota resource name, such as
`requests.cpu` or `count/deployments.apps`.
"""

from cluster.machinery.quota.devices import CLAIMS, OF_DEVICES, Beside, is_for_pod, is_shared
from cluster.machinery.quota.limited import Limited, uncovered
from cluster.machinery.quota.scopes import changes_scopes, counts
from cluster.machinery.quota.usage import of, unspecified

__all__ = [
    "CLAIMS", "OF_DEVICES", "Beside", "Limited", "changes_scopes", "counts", "is_for_pod",
    "is_shared", "of", "uncovered", "unspecified",
]  # fmt: skip
