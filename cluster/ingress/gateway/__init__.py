"""The Gateway API: interprets Gateways and HTTPRoutes, and computes their statuses.

Its kinds are CRDs that the user installs. They are not watched before that.
"""
