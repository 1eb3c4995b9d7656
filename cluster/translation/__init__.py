"""Pod networks without namespaces: see docs/internals/design-nodes.md.

`translator` executes the socket calls of containers, with the mapping in `addresses`.
It runs in the runtime's helper processes, so it and its imports use only the standard library.
`network` and `node_network` connect raykube's own components to pods and Services.
"""
