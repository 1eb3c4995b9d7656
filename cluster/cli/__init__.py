"""The `raykube` command, with one package for each group of subcommands.

This package holds user interaction. Work that a cluster does unattended belongs elsewhere. Heavy
modules are imported only when a subcommand needs them, so that `--help` is fast.
"""
