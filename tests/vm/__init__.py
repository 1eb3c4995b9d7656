"""QEMU guests with their own kernel, clock and systemd: see docs/internals/testing.md."""
