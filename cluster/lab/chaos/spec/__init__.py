"""The Experiment: its schema, its fault actions and its typed form. This package does no I/O."""
