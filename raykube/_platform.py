"""Reports an unsupported operating system before a module fails on one of Linux's constants.

`import raykube` itself succeeds everywhere: pytest imports the package for every test suite, and a
Ray Client driver on a laptop may use the package only inside its tasks.
"""

import os
import sys


def check() -> None:
    """Raise ImportError unless this is Linux."""
    if sys.platform != "linux":
        # scripts/setup prints the same file, on hosts that may have no Python.
        path = os.path.join(os.path.dirname(__file__), "linux_required.txt")
        with open(path, encoding="utf-8") as file:
            raise ImportError(file.read().rstrip(), name="raykube")
