"""The namespaces and directories that the containers of a pod share."""
