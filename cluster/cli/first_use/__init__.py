"""Commands that make an installation sufficient without a clone of the repository."""
