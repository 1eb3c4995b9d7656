"""`raykube` with a bug: `python -m campaigns.planted.command up` starts a cluster that has it.

Experiments run with it too if it is one of the client, which their load has.
"""

from __future__ import annotations

import os
from unittest import mock

from campaigns.planted import clients
from campaigns.planted.bugs import VARIABLE, plant
from cluster import compose
from cluster.cli.main import main

WORKER = "campaigns.planted.worker"

if __name__ == "__main__":
    if os.environ[VARIABLE] in clients.PLANTED:
        plant()
    with mock.patch.object(compose, "MODULES", (*compose.MODULES, WORKER)):
        main()
