"""Creates, changes and deletes clusters.

An operation is a function that reports to a `progress.Progress`, raises an `errors.LifecycleError`,
and prints nothing. It records its intent before it acts (`intents`), and finishes an interrupted
run when it is called again.

Operations connect to Ray, and some must run on a particular host or in a cluster's namespaces.
Programs other than the CLI therefore run them in a child process (`child`).
"""
