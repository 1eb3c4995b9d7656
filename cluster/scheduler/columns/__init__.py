"""Stores nodes and their pods as numpy columns, which are updated incrementally from events.

This layout lets one array operation evaluate all nodes. Scheduling logic belongs in the plugins,
not in this package.
"""

from cluster.scheduler.columns.columns import Columns
from cluster.scheduler.columns.hypothetical import Hypothetical
from cluster.scheduler.columns.table import Mask, Numbers
from cluster.scheduler.columns.view import View

__all__ = ["Columns", "Hypothetical", "Mask", "Numbers", "View"]
