"""Each limitation of a host comes with the remedy for its cause."""

from __future__ import annotations

import pytest

from cluster.rootless import capabilities


@pytest.mark.parametrize(
    ("has_tun_device", "remedy"), [(True, "install slirp4netns"), (False, "open that file")]
)
def test_the_remedy_for_outbound_traffic_depends_on_the_tun_device(
    has_tun_device: bool, remedy: str
) -> None:
    host = capabilities.Capabilities(outbound="any cause", has_tun_device=has_tun_device)
    [limitation] = capabilities.limitations(host, capabilities.OWN)
    assert limitation.reason == "OutboundTCPOnly"
    assert remedy in limitation.remedy
