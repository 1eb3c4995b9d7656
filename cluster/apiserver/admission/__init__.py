"""Admission control: cluster policies that modify or reject writes.

`chain` runs the mutating plugins and then, after the kind's own validation, the validating plugins.
A plugin is a function of a `Review`, and `compose` lists the plugins in order. Webhooks and
policies are read from the watch caches (`registered`), so all API servers agree on them.

Field validation is in `cluster.machinery.validation`. The namespace's existence is checked in the
storage transaction (`cluster.storage.namespace_guard`).
"""
