"""The scheduling queue, and the hints that decide when to retry a pod."""
