"""A bounded subset of Go's text/template and of the Sprig functions. Pure."""

from cluster.stress.templates.rendering import Template
from cluster.stress.templates.syntax import TemplateError

__all__ = ["Template", "TemplateError"]
