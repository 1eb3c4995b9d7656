"""Stress tests of a running cluster: pods on simulated nodes come and go while clients watch.

`load` asks and notes what it is told, `verdict` judges that by a `profile`.
"""
