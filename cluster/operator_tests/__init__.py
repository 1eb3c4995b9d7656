"""`raykube test operator`, which tests an operator under crashes, stale state and missed events.

The modules without I/O are `definition_file` (reads the test file), `record` (records a run),
`plans` (chooses disturbances), and `comparison` and `verdict` (compare final states). `trial`
performs one run on its own cluster, and `search` drives all runs. API faults are in
`cluster.apiserver.injection`.
"""
