"""Replacements for the `etcd` and `kube-apiserver` executables that Go's envtest starts."""
