"""Runs the configuration files of kube-burner: `config` reads them, and `jobs` executes them."""
