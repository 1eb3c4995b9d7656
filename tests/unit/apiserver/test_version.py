"""The body of `/version`."""

from cluster.apiserver import server


def test_the_platform_has_gos_name() -> None:
    assert server.version()["platform"] in ("linux/amd64", "linux/arm64")
