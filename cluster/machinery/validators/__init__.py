"""The validation rules that many kinds share: metadata, pod specs and formats.

The rules of each kind are in `cluster.machinery.builtin`. All rules take decoded, type-checked and
defaulted objects. Checks that need other objects or the request belong to admission.

One upstream rule is omitted on purpose: loopback addresses are allowed in endpoints and external
IPs, because raykube's pods and nodes can have such addresses.
"""
