"""To be imported by the process that a cluster's workers are forks of: plants the bug there."""

from campaigns.planted.bugs import plant

plant()
