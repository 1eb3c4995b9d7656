"""The aggregation layer: group versions served by other API servers, as in kube-aggregator.

This package watches APIServices, resolves and calls their servers, reports their availability, and
merges their discovery and OpenAPI documents. Requests are authenticated and authorized before they
get here. The APIService kind is defined in machinery.apiservices.
"""
