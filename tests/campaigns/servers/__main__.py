"""`scripts/chaos api`: faults on three API servers under load, with one JSON line per campaign.

Exits with 1 on a violation. The seed determines the faults and the requests.
"""

from __future__ import annotations

import sys

import uvloop

from campaigns.servers import campaigns
from campaigns.store.program import main

CAMPAIGNS = {
    "kills": (campaigns.kills, 40),
    "pauses": (campaigns.pauses, 20),
    "restarts": (campaigns.restarts, 30),
    "mixed": (campaigns.mixed, 20),
}

if __name__ == "__main__":
    uvloop.install()
    members = {"members": (3, "of the store")}
    sys.exit(main("scripts/chaos api", __doc__, CAMPAIGNS, "faults in each", members))
