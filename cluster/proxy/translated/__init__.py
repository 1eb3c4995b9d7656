"""The Service proxy and the relay of a node whose network seam is in `cluster.translation`."""
