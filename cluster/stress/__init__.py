"""Stress tests of a running cluster, with pods on simulated nodes and with the user's objects.

`load` continuously creates and deletes objects, and `verdict` compares the measurements with the
objectives of a `profile`. `burner` runs kube-burner configuration files. Both kinds of test send
their requests through a `session`, which labels every object so that `cleanup` can find it.
"""
