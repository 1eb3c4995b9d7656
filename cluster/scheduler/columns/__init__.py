"""Nodes and their pods as numpy columns, updated incrementally from events.

This package stores the cluster's state so that one operation can evaluate all nodes. Scheduling
logic belongs in the plugins.
"""

from cluster.scheduler.columns.columns import Columns
from cluster.scheduler.columns.hypothetical import Hypothetical
from cluster.scheduler.columns.table import Mask, Numbers
from cluster.scheduler.columns.view import View

__all__ = ["Columns", "Hypothetical", "Mask", "Numbers", "View"]
