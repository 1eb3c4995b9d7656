"""The actor model: components, the hosts that run them, and the four seams.

This package starts, finds, supervises, kills and inspects components, and gives them access to
time, randomness, the network and the disk. It knows nothing about Raft or Kubernetes. Only
`actors.hosts` imports Ray.
"""
