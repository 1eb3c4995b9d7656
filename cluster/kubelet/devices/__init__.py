"""The node's devices and their assignment to pods.

This package handles DRA drivers, device plugins and CDI specs, and applies them to containers. With
DRA, the scheduler decides which devices a pod gets.
"""
