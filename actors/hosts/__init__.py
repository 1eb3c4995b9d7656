"""Hosts run components: `ray` gives each actor a process, and `local` runs all in this process."""
