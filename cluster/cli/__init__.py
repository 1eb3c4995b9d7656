"""The `raykube` command, with one package for each group of subcommands.

This package handles user interaction only, not the work that a cluster does unattended. Slow
imports are deferred until a subcommand needs them, so that `--help` is fast.
"""
