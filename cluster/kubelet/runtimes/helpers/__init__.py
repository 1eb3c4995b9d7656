"""The names under which the kubelets of release 0.4 and older start the engine's programs.

After a new version is installed, such a kubelet keeps running until `raykube upgrade`.
"""
