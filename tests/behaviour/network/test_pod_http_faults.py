"""HTTP faults as seen by clients and servers in the network namespaces of pods."""

from __future__ import annotations

import base64
import contextlib
import json
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPConnection, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle
from typing import Any

import pytest
from lab import NODES, Lab, Services, bound, endpoints, ipv6, node_of, service
from patience import eventually, seconds

import capabilities
from actors.errors import ActorError
from actors.injection import Evidence, Injection
from actors.seams.randomness import seeded_randomness
from cluster.kubelet.network.faults import PodLinkFaults
from cluster.netfilter import command

pytestmark = pytest.mark.needs("pod-networks")
WEB, CLIENT, OTHER, SERVICE = "10.16.1.2", "10.16.2.2", "10.16.2.3", "10.17.0.5"
PORT, SEED = 8000, 1


class Echo(BaseHTTPRequestHandler):
    """Responds with the request, as JSON."""

    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def echo(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        seen = {"method": self.command, "path": self.path, "tags": self.headers.get_all("Tag")}
        data = json.dumps(seen | {"body": body}).encode()
        self.send_response(404 if self.path == "/missing" else 200)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Tag", "server")
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else data)

    do_GET = do_POST = do_PUT = do_HEAD = echo


class Server(ThreadingHTTPServer):
    def __init__(self, address: str) -> None:
        self.address_family = socket.AF_INET6 if ":" in address else socket.AF_INET
        super().__init__((address, PORT), Echo)

    def server_bind(self) -> None:
        self.socket.bind(self.server_address)  # The base class would look up the host's name.


class Http:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        for pod in (WEB, CLIENT, OTHER):
            lab.pod(node_of(pod), int(pod.rpartition(".")[2]))
        addresses = [WEB, OTHER, ipv6(WEB)] if capabilities.has("ipv6") else [WEB, OTHER]
        self.servers = [lab.at(each, partial(Server, each)) for each in addresses]
        for server in self.servers:
            threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        nodes = {node: PodLinkFaults(lab.data_dir(node), seeded_randomness(SEED)) for node in NODES}
        self.faults = {node: each.faults()["pod-http"] for node, each in nodes.items()}

    def settings(self, pod: str) -> dict[str, Any]:
        addresses = self.lab.of(pod, ipv6(pod)).split(",")
        names = {"namespace": "shop", "name": "web", "uid": pod}
        return {"pod": names, "addresses": addresses, "port": PORT}

    def fault(self, pod: str = WEB, **more: Any) -> contextlib.AbstractContextManager[Evidence]:
        return self.lab.injected(self.faults[node_of(pod)], self.settings(pod) | more)

    def connect(self, place: str = CLIENT, to: str = WEB, port: int = PORT) -> HTTPConnection:
        connection = HTTPConnection(to, port, timeout=seconds(20))
        self.lab.at(place, connection.connect)
        connection.auto_open = 0
        return connection

    def get(self, place: str = CLIENT, to: str = WEB, port: int = PORT, **request: Any) -> Any:
        """Return the request that the server saw, or None if the connection was reset."""
        with (
            contextlib.suppress(ConnectionError),
            contextlib.closing(self.connect(place, to, port)) as connection,
        ):
            return json.loads(send(connection, **request)[1])
        return None

    def tables(self, pod: str) -> str:
        return self.lab.at(pod, partial(subprocess.getoutput, "nft list tables"))


def send(
    connection: HTTPConnection, method: str = "GET", url: str = "/", **more: Any
) -> tuple[HTTPResponse, bytes]:
    connection.request(method, url, **more)
    response = connection.getresponse()
    return response, response.read()


@pytest.fixture(scope="module")
def http(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Http]:
    print("seed", SEED)
    with contextlib.closing(
        Lab(tmp_path_factory.mktemp("http"), dual=capabilities.has("ipv6"))
    ) as lab:
        yield (made := Http(lab))
        for server in made.servers:
            server.shutdown()
            server.server_close()


def test_requests_to_and_from_the_pod_are_aborted_and_no_others(http: Http) -> None:
    to_port = endpoints(WEB) | {"ports": [{"name": "web", "port": PORT, "protocol": "TCP"}]}
    ways = [(CLIENT, WEB, PORT), (CLIENT, SERVICE, 80), ("machine", WEB, PORT), (WEB, OTHER, PORT)]
    ways += [(CLIENT, ipv6(WEB), PORT)] if capabilities.has("ipv6") else []
    with contextlib.closing(Services(http.lab, "nftables")) as services:
        services.apply(service(SERVICE), to_port)
        with http.fault(abort=True, path="/api/*") as observed:
            assert all(http.get(*way) for way in ways)
            assert not any(http.get(*way, url="/api/x") for way in ways)
            assert http.get(CLIENT, OTHER, url="/api/x")
        assert observed == {"requests aborted": len(ways)}
        assert all(http.get(*way, url="/api/x") for way in ways)
        services.apply()
    assert not http.tables(WEB)


def test_the_method_headers_and_share_choose_the_requests(http: Http) -> None:
    with http.fault(abort=True, method="PUT", request_headers={"tag": "a"}, share=0.5) as observed:
        assert http.get(method="PUT", headers={"Tag": "b"})
        assert http.get(headers={"Tag": "a"})
        results = [http.get(method="PUT", headers={"Tag": "a"}) for _ in range(30)]
    assert 5 < results.count(None) == observed["requests aborted"] < 25


@pytest.mark.parametrize("phase", ["Request", "Response"])
def test_a_delayed_message_is_delivered_when_the_fault_ends(http: Http, phase: str) -> None:
    with ThreadPoolExecutor(1) as thread:
        with http.fault(delay_s=600, phase=phase, path="/slow") as observed:
            waiting = thread.submit(http.get, url="/slow")
            eventually(lambda: observed == {f"{phase.lower()}s delayed": 1})
            assert http.get()
            assert not waiting.done()
        assert waiting.result()


def test_overlapping_faults_replace_and_patch_a_request(http: Http) -> None:
    replace = {"path": "/a b", "method": "PUT", "queries": {"q": "&"}, "headers": {"Tag": "new"}}
    patch = {"body": '{"a": null, "c": 3}', "queries": [["q", "2"]], "headers": [["Tag", "more"]]}
    request = {"method": "POST", "url": "/?q=1&r=1", "body": '{"a": 1, "b": 2}'}
    with http.fault(replace=replace) as replaced:
        with http.fault(patch=patch, delay_s=0.01) as patched:
            assert http.get(**request, headers={"Tag": "old"}) == {
                "method": "PUT",
                "path": "/a%20b?r=1&q=%26&q=2",
                "tags": ["new", "more"],
                "body": '{"b": 2, "c": 3}',
            }
        assert http.get(**request)["tags"] == ["new"]
    assert replaced == {"requests modified": 2}
    assert patched == {"requests modified": 1, "requests delayed": 1}


def test_responses_are_replaced_and_patched_on_one_connection(http: Http) -> None:
    replace = {"code": 503, "body": base64.b64encode(b"\xffdown").decode(), "headers": {"tag": "x"}}
    chosen = {"code": 404, "response_headers": {"Tag": "server"}}
    with (
        http.fault(phase="Response", replace=replace, **chosen) as replaced,
        http.fault(phase="Response", code=200, patch={"body": '{"path": 1}'}) as patched,
        contextlib.closing(http.connect()) as connection,
    ):
        response, body = send(connection, url="/missing")
        assert (response.status, response.headers["Tag"], body) == (503, "x", b"\xffdown")
        assert send(connection, "HEAD", "/missing")[0].status == 503
        assert json.loads(send(connection)[1])["path"] == 1
        too_large = json.loads(send(connection, "POST", body="x" * 3_000_000)[1])
        assert (too_large["path"], len(too_large["body"])) == ("/", 3_000_000)
    assert (replaced, patched) == ({"responses modified": 2}, {"responses modified": 1})


def test_open_connections_are_reset_when_the_fault_begins(http: Http) -> None:
    for place, to in ((CLIENT, WEB), (WEB, OTHER)):
        with contextlib.closing(http.connect(place, to)) as connection:
            send(connection)
            with http.fault(delay_s=0.01), pytest.raises(ConnectionError):
                send(connection)


def test_other_protocols_pass_unchanged_and_give_no_evidence(http: Http) -> None:
    with http.fault(abort=True, port=8080) as observed:
        assert http.lab.ask(CLIENT, WEB, 8080, patience_s=20)[0] == WEB
    assert not observed


UPGRADE = b"Connection: upgrade\r\nUpgrade: websocket\r\n\r\n"
CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\nSum: 1\r\n\r\n"


@pytest.mark.parametrize(
    "messages",
    [
        [b"\x16\x03\x01 TLS", b"reply"],
        [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"reply"],
        [b"GET / HTTP/1.1\r\nHost: a\r\n" + UPGRADE, b"HTTP/1.1 101 OK\r\n" + UPGRADE, b"a", b"b"],
        [b"PUT / HTTP/1.1\r\nHost: a\r\n" + CHUNKED, b"HTTP/1.1 200 OK\r\n" + CHUNKED] * 2,
    ],
    ids=["tls", "http2", "websocket", "chunked"],
)
def test_unselected_conversations_pass_byte_for_byte(http: Http, messages: list[bytes]) -> None:
    with (
        http.lab.at(WEB, partial(bound, socket.SOCK_STREAM, WEB, 9000)) as listener,
        http.fault(abort=True, port=9000, path="/x"),
        http.lab.at(CLIENT, partial(socket.create_connection, (WEB, 9000), seconds())) as client,
        listener.accept()[0] as server,
    ):
        server.settimeout(seconds())
        for message, (sender, receiver) in zip(
            messages, cycle([(client, server), (server, client)])
        ):
            sender.sendall(message)
            with receiver.makefile("rb") as stream:
                assert stream.read(len(message)) == message


def test_a_client_that_gives_up_during_a_delay_frees_its_connection(http: Http) -> None:
    with http.fault(delay_s=600), contextlib.closing(http.connect()) as connection:
        connection.request("GET", "/")
        connection.sock.shutdown(socket.SHUT_WR)
        with pytest.raises(ConnectionError):
            connection.getresponse()


def test_the_node_filters_the_pods_own_packets_as_before(http: Http) -> None:
    rule = f"type filter hook forward priority 0; ip saddr {WEB} ip daddr {OTHER} reject;"
    nft = partial(http.lab.at, "machine")
    assert not nft(partial(command.run, "nft", f"add table ip deny {{ chain a {{ {rule} }}; }}"))
    with http.fault(delay_s=0.01):
        assert not http.get(WEB, OTHER)
        assert not nft(partial(command.run, "nft", "delete table ip deny"))
        assert http.get(WEB, OTHER)


def test_the_network_of_a_deleted_pod_is_released_during_the_fault(http: Http) -> None:
    def links() -> set[Any]:
        return set(http.lab.at("machine", socket.if_nameindex))

    before, pod = links(), http.lab.pod("node-0", 9)
    with http.fault(pod, abort=True):
        http.lab.delete_pod(pod)
        eventually(lambda: links() == before)


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"pod": {"namespace": "a", "name": "b", "uid": "c"}}, "pod a/b: it has no network"),
        ({"abort": False}, "has no effect"),
        ({"code": 200}, "code can only be used in the phase Response"),
        ({"phase": "Response", "replace": {"path": "/"}}, "replace.path can only"),
        ({"replace": {"headers": {"Tag": "a\r\nOther: b"}}}, "control character"),
        ({"patch": {"headers": [["Content-Length", "1"]]}}, "cannot be changed"),
        ({"replace": {"method": "GET /"}}, "not a valid HTTP method"),
        ({"patch": {"body": "{"}}, "not JSON"),
        ({"path": "api"}, "must start with /"),
        ({"tls": {}}, "no setting tls"),
    ],
)
def test_the_check_rejects_invalid_faults(http: Http, settings: Any, reason: str) -> None:
    injection = Injection("pod-http", http.settings(WEB) | {"abort": True} | settings)
    with pytest.raises(ActorError, match=reason):
        http.lab.run(http.faults["node-0"].check(injection))


def test_without_nftables_the_fault_is_refused(http: Http, monkeypatch) -> None:
    monkeypatch.setenv("PATH", "")
    with pytest.raises(ActorError, match="needs nftables"), http.fault(abort=True):
        pass


KUBELET = """
import asyncio, json, random, sys, uvloop
from actors.injection import Injection
from cluster.kubelet.network.http_faults import PodHttpFaults
async def main():
    faults = PodHttpFaults(sys.argv[1], random.Random(1))
    await faults.fault().begin(Injection("pod-http", json.loads(sys.argv[2])))
    print(flush=True)
    await asyncio.sleep(600)
uvloop.run(main())
"""


def test_traffic_recovers_when_the_kubelet_is_killed(http: Http) -> None:
    settings = json.dumps(http.settings(WEB) | {"abort": True, "path": "/x"})
    arguments = [sys.executable, "-c", KUBELET, http.lab.data_dir("node-0"), settings]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE) as kubelet:
        try:
            assert kubelet.stdout.readline()
            assert http.get()
            assert not http.get(url="/x")
        finally:
            kubelet.kill()
    eventually(lambda: not http.tables(WEB))
    assert http.get(url="/x")
