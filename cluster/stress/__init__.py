"""Stress tests of a running cluster, with pods on simulated nodes and with the user's objects.

`load` keeps objects churning and `verdict` judges the measurements by a `profile`. `burner` runs
kube-burner's configuration files. Both send their requests through a `session`, which labels every
object so that `cleanup` can find it.
"""
