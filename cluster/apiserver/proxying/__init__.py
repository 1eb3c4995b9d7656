"""Proxies HTTP requests, streams and upgraded connections to kubelets, pods and Services.

Authorization and the resolution of names are in `handlers.connecting` and `handlers.proxying`.
"""
