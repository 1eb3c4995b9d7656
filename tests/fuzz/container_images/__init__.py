"""Gives generated layers and registry responses to containerd and to our image store.

`layer_cases` and `registry_cases` generate the input, which `mock_registry` serves. `peer` and
`ours` observe the results, and `comparison` judges them. `command` runs the fuzzer, and records
containerd's results for `test_container_images.py`.
"""
