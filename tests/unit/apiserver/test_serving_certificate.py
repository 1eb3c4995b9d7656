"""The API server reloads its certificates and client CAs when the files change."""

from __future__ import annotations

import contextlib
import json
import shutil
import socket
import ssl
from pathlib import Path

from api_fixture import Authority, RunningApi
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
        eventually(lambda: any(file.problem for file in api.server._files))
        assert serial() == before
        shutil.copy(new["key"], tmp_path / "kube-apiserver.key")
        eventually(lambda: serial() != before)
        assert used.read_bytes() != first
        assert api.raw("GET", "/readyz")[0] == 200
    finally:
        api.close()


def new_ca(directory: Path, name: str) -> Authority:
    (directory / name).mkdir()
    return Authority(directory / name, name)


def identity(api: RunningApi, certificate: dict[str, str]) -> str | None:
    path = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
    headers = {"X-Remote-User": "proxied", "X-Remote-Group": "system:masters"}
    with contextlib.suppress(ConnectionError):
        code, _, body = api.raw("POST", path, b"{}", headers, certificate)
        if code == 201:
            return str(json.loads(body)["status"]["userInfo"]["username"])
    return None


def test_each_ca_of_the_front_proxy_is_trusted_until_it_is_removed(tmp_path: Path) -> None:
    cas = [new_ca(tmp_path, name) for name in ("old", "new")]
    old, new = (ca.issue("proxy") for ca in cas)
    pems = [Path(ca.ca).read_text() for ca in cas]
    bundle = Path(cas[0].ca)
    api = RunningApi(tmp_path, config_reload_s=0.05, request_header={"ca": str(bundle)})
    with contextlib.closing(api):
        assert (identity(api, old), identity(api, new)) == ("proxied", None)
        bundle.write_text("".join(pems))
        assert eventually(lambda: identity(api, new)) == identity(api, old) == "proxied"
        bundle.write_text(pems[1])
        eventually(lambda: identity(api, old) is None)
        assert (identity(api, old), identity(api, new)) == (None, "proxied")


def test_a_host_name_selects_its_certificate(tmp_path: Path) -> None:
    public = new_ca(tmp_path, "public").issue("api", server=True, dns="*.ex.test")
    api = RunningApi(tmp_path, tls_sni=[public], strict_transport_security=["max-age=9", "preload"])
    with contextlib.closing(api), socket.create_connection(("127.0.0.1", api.port)) as plain:
        context = ssl.create_default_context(cafile=public["ca"])
        context.wrap_socket(plain, server_hostname="api.ex.test").close()
        assert api.raw("GET", "/api")[1]["strict-transport-security"] == "max-age=9; preload"
