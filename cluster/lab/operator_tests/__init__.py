"""`raykube test operator`, which finds bugs in an unmodified operator.

`search` tries fault plans on handwritten steps, and `generated` derives steps from an example
object. Both send requests for runs to `running`, and collect what they find in `results`. API
faults are in `cluster.apiserver.injection`.
"""
