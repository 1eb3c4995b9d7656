"""The Kubernetes release that the tables are generated from and that servers report."""

MAJOR, MINOR = "1", "36"
RELEASE = f"v{MAJOR}.{MINOR}.0"
GIT_VERSION = f"{RELEASE}+raykube"
"""The version that our components report."""
GO_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
"""Kubernetes' names of CPU architectures, where they differ from the kernel's."""
