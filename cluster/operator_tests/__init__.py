"""`raykube test operator`: exposes an operator to states that its author did not anticipate.

The pure modules are `definition_file` (reads the test file), `record` (records a run), `plans`
(chooses disturbances), and `comparison` and `verdict` (compare final states). `trial` is one run on
its own cluster, and `search` drives all runs.
API faults are in `cluster.apiserver.injection`.
"""
