"""Differential tests of the controllers.

A scenario plays the user, the scheduler and the kubelets of one namespace. After each step, it adds
the changes of the settled state to a transcript. raykube's transcript, made in virtual time, must
equal kube-controller-manager's, which `recorded/` keeps for tests without the peer.
"""
