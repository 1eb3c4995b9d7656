"""Makes `web_site` importable, and shares one cluster among the tests of a file."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from capabilities import fixture_needs


@pytest.fixture(scope="module")
@fixture_needs("haproxy")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[object]:
    """`web_site.Site`, with pods 1 to 3 behind the Services `one`, `two` and `three`."""
    from web_site import Site

    made = Site(tmp_path_factory.mktemp("ingress"))
    try:
        for number, name in enumerate(("one", "two", "three"), 1):
            made.service(name, number)
        yield made
    finally:
        made.close()
