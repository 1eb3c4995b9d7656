"""Performs runs, each on its own cluster and in its own namespaces, locally or as Ray tasks."""
