"""`raykube image`: loads, lists and removes a cluster's images."""
