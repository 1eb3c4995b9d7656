"""Pure logic for CustomResourceDefinitions.

This package validates a CRD and derives its resources, kinds, columns, conditions and conversion
requests. Schemas are in `cluster.machinery.structural`. Serving and status updates are in
`cluster.apiserver.definitions`.
"""
