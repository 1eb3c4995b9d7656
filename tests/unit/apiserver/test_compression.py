"""Large responses are compressed if the client accepts it."""

from __future__ import annotations

import gzip
import json
from pathlib import Path

from api_fixture import RunningApi

MAPS = "/api/v1/namespaces/default/configmaps"


def test_large_responses_are_compressed_for_clients_that_accept_it(tmp_path: Path) -> None:
    api = RunningApi(tmp_path)
    large = {"metadata": {"name": "large"}, "data": {"a": "0123456789" * 20_000}}
    assert api.json("POST", MAPS, large)[0] == 201
    assert api.json("POST", MAPS, {"metadata": {"name": "small"}})[0] == 201
    takes = {"Accept-Encoding": "br, gzip"}
    for path in (MAPS, f"{MAPS}/large"):
        _, plain_headers, plain = api.raw("GET", path)
        _, headers, body = api.raw("GET", path, headers=takes)
        assert (headers["content-encoding"], headers["vary"]) == ("gzip", "Accept-Encoding")
        assert "content-encoding" not in plain_headers
        assert len(body) < len(plain) / 10
        assert json.loads(gzip.decompress(body)) == json.loads(plain)
    assert "content-encoding" not in api.raw("GET", f"{MAPS}/small", headers=takes)[1]
    api.close()
