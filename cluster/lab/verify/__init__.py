"""Checkers for the invariants that must hold at every store revision, one module per guarantee.

The checkers receive changes and yield violations. As in upstream, a controller is only required to
act correctly on the state that it has seen. Limits are therefore taken from any version of an owner
that the controller may have acted on (`History.recent_specs`). Pods that are lost for other
reasons, such as a node failure, a failed probe or a user's deletion, do not count against the
controller. This module does no I/O.
"""
