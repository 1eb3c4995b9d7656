"""The program of a client pod.

The package is copied into a Secret and may run in a user's image. It therefore has only
relative imports, and needs only Python 3.9 and the driver of the selected client.
"""
