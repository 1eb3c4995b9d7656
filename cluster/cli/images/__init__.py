"""`raykube images`: loads, lists and removes a cluster's images."""
