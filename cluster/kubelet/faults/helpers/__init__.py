"""Helper processes that each apply one kind of fault to one container, from outside it.

`serving` is their common main loop. They import only the standard library, `cluster.engine`,
modules of `actors` that need no library and, for I/O faults, the FUSE bindings.
"""
