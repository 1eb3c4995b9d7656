"""The seam `Hosts` on a real Ray. The steps are in hosts_seam.py."""

from __future__ import annotations

import pytest
from shared_host import HERE, isolated


@pytest.mark.cluster
@pytest.mark.timeout(600)
@pytest.mark.needs("hosts")
def test_ray_keeps_the_contract_without_listing_its_history() -> None:
    assert isolated(str(HERE / "hosts_seam.py")) == 0, "see the captured output"
