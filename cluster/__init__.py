"""The components of Kubernetes, and the tools that run and test a cluster."""

from raykube import _shared_names

_shared_names.share(__name__)
