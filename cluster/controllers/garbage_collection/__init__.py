"""Controllers that delete orphaned objects, namespace contents, and finished pods and Jobs."""
