"""A subset of Go's text/template and of the Sprig functions, with resource limits.

This module does no I/O.
"""

from cluster.lab.stress.templates.rendering import Template
from cluster.lab.stress.templates.syntax import TemplateError

__all__ = ["Template", "TemplateError"]
