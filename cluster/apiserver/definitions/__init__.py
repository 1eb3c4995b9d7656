"""Serves the resources that CustomResourceDefinitions define, and maintains their status.

The CRD format is in `cluster.machinery.customresources`, and schemas in
`cluster.machinery.structural`.
"""
