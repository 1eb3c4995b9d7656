"""The `cri` runtime, which uses containerd or CRI-O through CRI v1."""
