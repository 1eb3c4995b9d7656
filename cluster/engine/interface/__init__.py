"""The types and protocols through which the kubelet uses the engine, CRI and Docker."""
