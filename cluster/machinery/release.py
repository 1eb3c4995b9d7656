"""The Kubernetes release that the tables are generated from and that servers report."""

MAJOR, MINOR = "1", "36"
RELEASE = f"v{MAJOR}.{MINOR}.0"
GIT_VERSION = f"{RELEASE}+raykube"
"""The version that our components report."""
