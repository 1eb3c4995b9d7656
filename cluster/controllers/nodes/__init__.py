"""Controllers for node pod CIDRs, node lifecycle and taint-based eviction."""
