"""raykube for programs. What is not below this package may change its place between releases."""

from actors.version import VERSION as __version__

__all__ = ["__version__"]
