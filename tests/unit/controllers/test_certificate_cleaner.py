from __future__ import annotations

import pytest

from cluster.controllers.access.certificates import ends_s
from cluster.machinery import meta


@pytest.mark.parametrize(("decision", "kept_s"), [("Approved", 86400), ("Denied", 3600)])
def test_an_approved_request_waits_a_day_for_its_signer(decision, kept_s):
    request = {
        "metadata": {"creationTimestamp": meta.format_time(0)},
        "status": {"conditions": [{"type": decision, "lastUpdateTime": meta.format_time(100)}]},
    }
    assert ends_s(request) == 100 + kept_s
