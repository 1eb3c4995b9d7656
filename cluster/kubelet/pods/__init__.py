"""The pod lifecycle: admission, starting and stopping containers, and status reporting."""
