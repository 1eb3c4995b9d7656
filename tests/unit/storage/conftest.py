"""Makes `storage_helper` importable. With importmode=importlib, a test directory is not a
package.
"""

from __future__ import annotations

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))
