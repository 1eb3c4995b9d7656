"""The engine's processes, which outlive the kubelet.

The `launcher` forks a `shim` for each container and a `session` for each exec. Both stay outside
the container, and pass its OCI bundle to an executor.

- The shim neither occupies PID 1 nor appears in `/proc`. If it dies, the container is killed.
- Python runs from a read-only mount, so `/proc/self/exe` cannot overwrite it.
- An upgrade replaces this code under a running kubelet, so it must run older releases' bundles.
"""
