"""The JSON gateway and the monitoring endpoints, compared with a real etcd."""

from __future__ import annotations

import base64
import contextlib
import datetime
import http.client
import json
import pathlib
import re
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from etcd_clusters import make_certificates
from patience import eventually, seconds

from actors.tls import client_context
from campaigns.store.processes import StoreProcesses, free_addresses
from capabilities import fixture_needs
from raftstore.gateway.json_codec import MAX_JSON_BYTES

IDS = ("cluster_id", "member_id", "raft_term")


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def parsed(text: bytes) -> Any:
    return json.loads(text, object_hook=lambda it: {k: v for k, v in it.items() if k not in IDS})


class Client:
    """Sends all requests except watches over one HTTP/1.1 connection."""

    def __init__(self, address: str, tls: dict[str, str]) -> None:
        self.address, self.tls = address, tls
        self.connection = self.connect()

    def connect(self) -> http.client.HTTPSConnection:
        context = client_context(self.tls)
        return http.client.HTTPSConnection(self.address, timeout=seconds(), context=context)

    def send(self, method: str, path: str, body: Any = None, **headers: str) -> tuple[int, bytes]:
        try:
            self.connection.request(method, path, body, headers)
            response = self.connection.getresponse()
            return response.status, response.read()
        except OSError:
            self.connection.close()
            raise

    def get(self, path: str) -> tuple[int, bytes]:
        return self.send("GET", path)

    def post(self, route: str, token: str = "", /, **fields: Any) -> tuple[int, Any]:
        headers = {"Authorization": token} if token else {}
        status, body = self.send("POST", f"/v3/{route}", json.dumps(fields), **headers)
        return status, parsed(body)


@pytest.fixture(scope="module")
def ours(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    directory, [address] = tmp_path_factory.mktemp("store"), free_addresses(1)
    store, tls = StoreProcesses(directory, 1), make_certificates(directory)
    with open(tls["ca"], "ab") as trusted:
        trusted.write(_write_outsider(directory / "outsider"))
    [member] = store.endpoints
    gateway = {"address": address, "endpoints": [member], "member": member, "tls": tls}
    store.configure("m0", gateway=gateway)
    store.start()
    try:
        yield from _when_healthy(Client(address, tls))
        assert "Traceback" not in store.logs()
    finally:
        store.stop()


@pytest.fixture(scope="module")
@fixture_needs("etcd")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    directory, [address, peer] = tmp_path_factory.mktemp("etcd"), free_addresses(2)
    tls = make_certificates(directory)
    command = [
        *("etcd", f"--data-dir={directory}/data", f"--listen-peer-urls=http://{peer}"),
        *(f"--listen-client-urls=https://{address}", f"--advertise-client-urls=https://{address}"),
        *(f"--cert-file={tls['cert']}", f"--key-file={tls['key']}"),
        *(f"--trusted-ca-file={tls['ca']}", "--client-cert-auth"),
    ]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as process:
        try:
            yield from _when_healthy(Client(address, tls))
        finally:
            process.kill()


def _write_outsider(path: pathlib.Path) -> bytes:
    """Write a key and a self-signed certificate of another organization. Return the certificate."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    name, day = x509.Name.from_rfc4514_string("CN=root,O=other"), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
    certificate = builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    path.write_bytes(certificate + private)
    return certificate


def _when_healthy(client: Client) -> Iterator[Client]:
    with contextlib.closing(client.connection):
        eventually(lambda: client.get("/health")[0] == 200)
        yield client


def keys(client: Client) -> Iterator[Any]:
    key, compare = b64("a"), {"key": b64("a"), "target": "CREATE", "createRevision": 0}
    yield client.post("kv/put", key=key, value=b64("1"), unknown=1, lease=None)
    yield client.post("kv/put", key=key, value="+/8=", prevKv=True)
    yield client.post("kv/range", key=key, range_end=b64("b"), sort_order="DESCEND", limit="1")
    yield client.post("kv/txn", compare=[compare], failure=[{"request_range": {"key": key}}])
    yield client.post("kv/deleterange", key=key, prev_kv=True)
    yield client.post("kv/range", key=key, revision=1 << 40)
    yield client.post("kv/put")
    yield client.post("kv/put", key=key, value=b64("x" * 1_600_000))
    yield client.send("POST", "/v3beta/kv/range", '{"key":"YQ=="}')[0]


def malformed_requests(client: Client) -> Iterator[Any]:
    for body in (
        "{",
        "[]",
        "x",
        '{"key":"!"}',
        '{"key":"YQ==","sort_order":"UP"}',
        '{"limit":"x"}',
        '{"key":"YQ==","sort_order":true}',
    ):
        status, error = client.send("POST", "/v3/kv/range", body)
        yield status, parsed(error)["code"]
    yield client.get("/v3/kv/put")
    yield client.get("/nothing")
    yield client.send("POST", "/v3/nothing")
    yield client.send("POST", "/health")


def leases_and_locks(client: Client) -> Iterator[Any]:
    yield client.post("lease/grant", ID=7, TTL=3600)
    status, lines = client.send("POST", "/v3/lease/keepalive", '{"ID":"8"}')
    yield status, [parsed(line) for line in lines.splitlines()]
    yield client.post("lease/keepalive", ID=7)
    yield client.post("kv/lease/leases")
    yield (key := client.post("lock/lock", name=b64("lock"), lease=7)[1]["key"])
    yield client.post("lock/unlock", key=key)
    yield client.post("election/campaign", name=b64("vote"), lease=7, value=b64("me"))[1]["leader"]
    yield client.post("election/leader", name=b64("vote"))
    yield client.post("lease/revoke", ID=7)
    yield client.post("kv/lease/revoke", ID=7)
    yield client.post("lease/timetolive", ID=7)


def watches(client: Client) -> Iterator[Any]:
    with contextlib.closing(client.connect()) as connection:
        creations = [json.dumps({"create_request": {"key": b64(key)}}) for key in "vw"]
        connection.request("POST", "/v3/watch", " ".join(creations))
        stream = connection.getresponse()
        yield stream.status, parsed(stream.readline()), parsed(stream.readline())
        client.post("kv/put", key=b64("w"), value=b64("1"))
        yield parsed(stream.readline())


def large_reads(client: Client) -> Iterator[Any]:
    for number in range(4):
        client.post("kv/put", key=b64(f"big/{number}"), value=b64(str(number) * 600_000))
    everything = {"key": b64("big/"), "range_end": b64("big0")}
    yield client.post("kv/range", **everything)
    reads = [{"request_range": everything}, {"request_range": {"key": b64("none")}}]
    yield client.post("kv/txn", success=[*reads, {"request_txn": {"success": reads}}])


def users(client: Client) -> Iterator[Any]:
    for name in ("root", "reader"):
        yield client.post("auth/user/add", name=name, password="secret")
        yield client.post("auth/role/add", name=name)
        yield client.post("auth/user/grant", user=name, role=name)
    yield client.post("auth/role/grant", name="reader", perm={"key": b64("a")})
    yield client.post("auth/role/get", role="reader")
    yield client.post("auth/enable")
    root, reader = (
        client.post("auth/authenticate", name=name, password="secret")[1]["token"]
        for name in ("root", "reader")
    )
    try:
        yield client.post("auth/authenticate", name="root", password="wrong")
        yield client.post("kv/range", key=b64("a"))
        yield client.post("kv/range", "forged", key=b64("a"))
        yield client.post("kv/range", reader, key=b64("a"))
        yield client.post("kv/put", reader, key=b64("a"))
        yield client.get("/health")
    finally:
        client.post("auth/disable", root)
    yield client.post("auth/user/revoke", name="reader", role="reader")
    yield client.post("auth/role/delete", role="reader")
    yield client.post("auth/role/list")


@pytest.mark.parametrize(
    "case", [keys, malformed_requests, leases_and_locks, watches, large_reads, users]
)
def test_responses_equal_those_of_etcd(
    ours: Client, etcd: Client, case: Callable[[Client], Iterator[Any]]
) -> None:
    for own, expected in zip(list(case(ours)), list(case(etcd)), strict=True):
        assert own == expected


@pytest.mark.parametrize(("alarm", "ready"), [("NOSPACE", 200), ("CORRUPT", 503)])
def test_alarms_make_the_member_unhealthy(ours: Client, alarm: str, ready: int) -> None:
    paths = ("/health", f"/health?exclude={alarm}", "/livez", "/readyz")
    ours.post("maintenance/alarm", action="ACTIVATE", alarm=alarm, memberID=1)
    try:
        assert [ours.get(path)[0] for path in paths] == [503, 200, 200, ready]
        assert parsed(ours.get("/health")[1]) == {"health": "false", "reason": f"ALARM {alarm}"}
        assert ours.get("/readyz/data_corruption")[0] == ready
        assert ours.get("/readyz?exclude=data_corruption") == (200, b"ok\n")
    finally:
        ours.post("maintenance/alarm", action="DEACTIVATE", alarm=alarm, memberID=1)
    assert [ours.get(path)[0] for path in paths] == [200] * 4
    assert ours.get("/livez?verbose") == (200, b"[+]serializable_read ok\nok\n")


def test_a_trusted_certificate_of_another_organization_gets_only_health(ours: Client) -> None:
    path = str(pathlib.Path(ours.tls["ca"]).with_name("outsider"))
    outsider = Client(ours.address, {**ours.tls, "cert": path, "key": path})
    with contextlib.closing(outsider.connection):
        for route in ("kv/range", "watch", "lease/keepalive", "maintenance/snapshot"):
            assert outsider.post(route, key=b64("a"))[0] == 403
        assert (outsider.get("/metrics")[0], outsider.get("/health")[0]) == (403, 200)


def test_metrics_have_etcds_names_and_follow_the_store(ours: Client, etcd: Client) -> None:
    def metrics(client: Client) -> dict[str, float]:
        found = re.findall(r"^([^#].*) (\S+)$", client.get("/metrics")[1].decode(), re.MULTILINE)
        return {series: float(value) for series, value in found}

    labels = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'
    failed = f'grpc_server_handled_total{{grpc_code="InvalidArgument",{labels}}}'
    before = metrics(ours)
    ours.post("kv/put")
    etcd.post("kv/put")  # etcd lists some counters only after a request.
    after, theirs = metrics(ours), metrics(etcd)
    assert {name.split("{")[0] for name in after} <= {name.split("{")[0] for name in theirs}
    assert failed in theirs
    assert after[failed] == before.get(failed, 0) + 1
    revision = ours.post("kv/range", key=b64("a"))[1]["header"]["revision"]
    assert after["etcd_debugging_mvcc_current_revision"] == int(revision)
    assert after["etcd_server_is_leader"] == 1
    calls = 'etcd_server_client_requests_total{client_api_version="unknown",type="unary"}'
    assert after[calls] == before.get(calls, 0) + 1

    watches = "etcd_debugging_mvcc_watcher_total"
    eventually(lambda: metrics(ours)[watches] == 0)
    with contextlib.closing(ours.connect()) as connection:
        connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": b64("a")}}))
        with connection.getresponse() as response:
            assert b'"created":true' in response.readline()
            assert metrics(ours)[watches] == 1
    eventually(lambda: metrics(ours)[watches] == 0)


@pytest.mark.needs("curl")
@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (json.dumps({"key": b64("none" * 100_000)}), '{"header":'),
        (json.dumps({"unknown": [{}] * 20_000}), "request is too large"),
        (json.dumps({"unknown": "x" * MAX_JSON_BYTES}), "request is too large"),
    ],
    ids=["long key", "many elements", "many bytes"],
)
def test_json_over_http2_is_served_and_bounded(ours: Client, body: str, expected: str) -> None:
    tls, url = ours.tls, f"https://{ours.address}/v3/kv/range"
    command = ["curl", "-s", "--http2", "--noproxy", "*", "-w", " %{http_version}", "-d", "@-", url]
    command += ["--cacert", tls["ca"], "--cert", tls["cert"], "--key", tls["key"]]
    output = subprocess.run(command, input=body, capture_output=True, text=True).stdout
    assert expected in output
    assert output.endswith(" 2")
