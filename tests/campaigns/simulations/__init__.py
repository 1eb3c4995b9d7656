"""The commands of `scripts/simulate`, and the bugs that they plant."""
