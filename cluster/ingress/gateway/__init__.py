"""The Gateway API: interprets Gateways and HTTPRoutes, and computes their statuses.

These kinds are CRDs that the user installs, and are watched only once they are installed.
"""
