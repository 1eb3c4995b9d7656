"""The code of `scripts/release-check`."""
