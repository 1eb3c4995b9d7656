"""The actor model: components, the hosts that run them, and their access to the outside world.

This package starts, finds, supervises, kills and inspects components. It gives them access to time,
randomness, the network and the disk through four replaceable interfaces, called seams. The package
is independent of Raft and Kubernetes. Only `actors.hosts` imports Ray.
"""

from raykube import _shared_names

_shared_names.share(__name__)
