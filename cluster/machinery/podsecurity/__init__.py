"""The Pod Security Standards of Kubernetes 1.36.

`baseline` and `restricted` contain the checks. `evaluation` runs the checks of a level and version,
and formats the violations. `policy` reads a namespace's labels.
"""

from cluster.machinery.podsecurity.evaluation import violations
from cluster.machinery.podsecurity.policy import Level, Policy, problems, read

__all__ = ["Level", "Policy", "problems", "read", "violations"]
