"""Invariants that must hold at every store revision, one module per guarantee. Pure.

The checkers receive changes and yield violations. They check the guarantees as upstream gives them:
a controller acts on the state that it has seen. Limits are therefore taken from any version of an
owner that the controller may have acted on (`History.recent_specs`). Pods lost for other reasons,
such as a node failure, a failed probe or a user's deletion, do not count against the controller.
"""
