"""The entry point in the `etcd` and `kube-apiserver` scripts that older releases wrote."""

import runpy

if __name__ == "__main__":
    runpy.run_module("cluster.lab.envtest", run_name="__main__")
