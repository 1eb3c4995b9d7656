"""`scripts/chaos store`: fault campaigns against real members, with one JSON line per result.

Exits with 1 on a violation. The seed determines the faults and which data the disks lose.
"""

from __future__ import annotations

import sys

import uvloop

from campaigns.store import campaigns
from campaigns.store.program import main

CAMPAIGNS = {
    "power": (campaigns.power_cuts, 100),
    "kills": (campaigns.leader_kills, 50),
    "pauses": (campaigns.leader_pauses, 20),
    "cuts": (campaigns.leader_cuts, 20),
    "leases": (campaigns.leases, 200),
}

if __name__ == "__main__":
    uvloop.install()
    sys.exit(main("scripts/chaos store", __doc__, CAMPAIGNS, "faults (or leases) in each"))
