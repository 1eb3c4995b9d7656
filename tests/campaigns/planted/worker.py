"""Plants the bug on import, in the process that a cluster's workers are forked from."""

from campaigns.planted.bugs import plant

plant()
