"""Sets up, updates and removes the volumes of pods.

`payload` computes the contents of projected volumes. `cluster.engine` mounts the volumes inside
containers.
"""
