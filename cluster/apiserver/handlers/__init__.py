"""The handlers of the API verbs and special subresources, from parsed request to response.

Routing and access control happen before them, and persistence is in `cluster.storage`.
"""
