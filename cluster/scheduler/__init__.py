"""The scheduler, which assigns pods to nodes.

Its layers are, from the bottom up: `model` (a pod's requirements), `columns` (nodes and their pods
as arrays), `framework` (extension points, profiles and the scheduling cycle), `plugins` (one file
each, with kube-scheduler's names), `preemption` (victim selection), `devices` (allocation for
claims), `queue` (pending pods), and the component, which watches the API and writes decisions.

The scheduling cycle and the layers below it perform no I/O. They compute bindings and failure
reasons from the columns and the pods. The scheduler changes pods only through bindings, preemption
and conditions.
"""
