"""Pure logic for APIServices: parsing, automatic registration, and the order of groups.

Availability checks and proxying are in `cluster.apiserver.aggregation`.
"""

from cluster.machinery.apiservices.service import AVAILABLE, KEY, ApiService, parse

__all__ = ["AVAILABLE", "KEY", "ApiService", "parse"]
