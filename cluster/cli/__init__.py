"""The `raykube` command, with one module per subcommand.

This package holds user interaction. Work that a cluster does unattended belongs elsewhere. Heavy
modules are imported only when a subcommand needs them, so that `--help` is fast.
"""
