"""The scheduling plugins. Each has its own file and the same name as in kube-scheduler."""
