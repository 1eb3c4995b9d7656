"""CSI v1: the protobuf messages (`csi.proto`) and the client that calls drivers.

This package holds what both the kubelet and the controllers need to talk to a driver over a Unix
socket, but not the logic that decides which calls to make. Device plugins and DRA drivers also use
`channel` and `sockets`.
"""
