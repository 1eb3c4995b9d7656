"""SPDY/3.1 as used by kubectl and kubelets (draft-mbelshe-httpbis-spdy-00, sections 2 and 3).

`headers` and `frames` are the codec, and `session` holds the state of a connection. All three are
pure. `connection` exposes the streams to coroutines.
"""
