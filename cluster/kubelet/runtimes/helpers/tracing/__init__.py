"""The tracer's name in release 0.4."""
