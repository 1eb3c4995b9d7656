"""Makes `storage_helper` importable. With importmode=importlib, a test directory is not a
package.
"""

from __future__ import annotations
