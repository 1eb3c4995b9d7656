"""The `docker` runtime, which uses a Docker daemon through its Engine API."""
