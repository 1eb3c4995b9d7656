"""The scheduler, which assigns pods to nodes.

From the bottom up: `model` (a pod's requirements), `columns` (nodes and their pods as arrays),
`framework` (extension points, profiles and the scheduling cycle), `plugins` (one file each, under
upstream's names), `preemption` (victim selection), `devices` (allocation for claims), `queue`
(pending pods), and the component, which watches the API and writes decisions.

Everything up to and including the cycle is pure: (columns, pods) -> (bindings, reasons). The
scheduler changes pods only through bindings, preemption and conditions.
"""
