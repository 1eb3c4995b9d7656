"""The pod lifecycle: admission, the decisions for each pod, their execution, and pod status."""
