"""The HorizontalPodAutoscaler controller, its metrics client and its scaling algorithm."""
