"""Sets up, updates and removes the volumes of pods.

`payload` computes the contents of projected volumes. `runtimes.helpers` mounts the volumes inside
containers.
"""
