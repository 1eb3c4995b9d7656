"""The API server reloads its serving certificate when the files change."""

from __future__ import annotations

import shutil
import ssl
from pathlib import Path

from api_fixture import RunningApi
from patience import eventually


def test_a_new_certificate_is_served_without_a_restart(tmp_path: Path) -> None:
    api = RunningApi(tmp_path, config_reload_s=0.05)

    def serial() -> int:
        pem = ssl.get_server_certificate(("127.0.0.1", api.port))
        return hash(pem)

    try:
        before = serial()
        new = api.authority.issue("renewed", server=True)
        used = tmp_path / "kube-apiserver.crt"
        first = used.read_bytes()
        shutil.copy(new["cert"], used)  # its key is not there yet: the old one is served
        eventually(lambda: api.server._files[-1].problem)
        assert serial() == before
        shutil.copy(new["key"], tmp_path / "kube-apiserver.key")
        eventually(lambda: serial() != before)
        assert used.read_bytes() != first
        assert api.raw("GET", "/readyz")[0] == 200
    finally:
        api.close()
