"""A cluster from `raykube.up()` and a Cluster file with OIDC, plugins and another DNS name.

The tests share the cluster. The last two change its settings and delete it.
"""

from __future__ import annotations

import contextlib
import http.server
import ssl
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from stateful_cluster import SMALL, StatefulCluster, temporary

import raykube
from actors import state_files
from cluster.lifecycle.directory import kubeconfig
from cluster.lifecycle.errors import ClusterStopped
from cluster.pki import Authority

pytestmark = [pytest.mark.cluster, pytest.mark.needs("cluster", "pod-networks", "other-user")]
CLUSTER_FILE = """
apiVersion: raykube.dev/v1alpha1
kind: Cluster
tlsSan: [kube.example.test]
schedulerConfig: scheduler.yaml
settings:
  api-server:
    oidc:
    - {issuer_url: "URL", client_id: kubectl, ca_file: issuer.crt, username_claim: email,
       groups_claim: groups}
    enable_admission_plugins: [DenyServiceExternalIPs]
  scheduler:
    plugins: ["own_plugin:Binder"]
"""
SCHEDULER = """
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles:
- plugins: {bind: {enabled: [{name: Binder}], disabled: [{name: DefaultBinder}]}}
"""
PLUGIN = """
from cluster.scheduler.plugins.default_binder import DefaultBinder
class Binder(DefaultBinder):
    name = "Binder"
"""
SERVICE = """
{apiVersion: v1, kind: Service, metadata: {name: a},
 spec: {externalIPs: [192.0.2.1], ports: [{port: 80}]}}
"""


@contextlib.contextmanager
def issuer(directory: Path) -> Iterator[tuple[str, Callable[[str], str]]]:
    """Serve an OIDC issuer on loopback. Yield its URL, and a function from audience to token."""
    ca, key = Authority.create("issuer-ca"), rsa.generate_private_key(65537, 2048)
    pair = ca.issue("issuer", names=["127.0.0.1"])
    (directory / "issuer.crt").write_bytes(ca.pair.certificate)
    (directory / "server.pem").write_bytes(pair.certificate + pair.key)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(directory / "server.pem")
    (documents := directory / "issuer/.well-known").mkdir(parents=True)
    handler = partial(http.server.SimpleHTTPRequestHandler, directory=documents.parent)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        url = f"https://127.0.0.1:{server.server_port}"
        public = jwt.algorithms.RSAAlgorithm.to_jwk(key.public_key(), as_dict=True)
        private = jwt.PyJWK(jwt.algorithms.RSAAlgorithm.to_jwk(key, as_dict=True), "RS256")
        state_files.write_disposable_json(documents / "keys", {"keys": [public]})
        state_files.write_disposable_json(
            documents / "openid-configuration",
            {"issuer": url, "jwks_uri": f"{url}/.well-known/keys"},
        )
        claims = {
            "iss": url,
            "email": "ada@example.test",
            "groups": ["dev"],
            "exp": time.time() + 7200,
        }
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield url, lambda audience: jwt.encode(claims | {"aud": audience}, private, "RS256")
        finally:
            server.shutdown()


def whoami(cluster: StatefulCluster, token: str) -> str:
    command = [
        "kubectl", "auth", "whoami", "--kubeconfig=/dev/null", f"--token={token}",
        f"--server={kubeconfig.server_of(cluster.directory / 'kubeconfig')}",
        f"--certificate-authority={cluster.directory}/pki/ca.crt",
        "--tls-server-name=kube.example.test",
    ]  # fmt: skip
    done = subprocess.run(command, capture_output=True, text=True)
    return done.stdout + done.stderr


@dataclass(frozen=True)
class Configured:
    cluster: StatefulCluster
    token_for: Callable[[str], str]

    def up(self, *, exist_ok: bool = False) -> raykube.Cluster:
        config = f"--config={self.cluster.home}/cluster.yaml"
        return raykube.up(*SMALL, config, ray_address="", exist_ok=exist_ok)


@pytest.fixture(scope="module")
def shared() -> Iterator[Configured]:
    with (
        temporary() as cluster,
        issuer(cluster.home) as (url, token_for),
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setenv("RAYKUBE_HOME", str(cluster.directory.parent))
        patch.setenv("KUBECONFIG", f"{cluster.home}/kubeconfig")
        patch.setenv("PYTHONPATH", str(cluster.home))
        (cluster.home / "cluster.yaml").write_text(CLUSTER_FILE.replace("URL", url))
        (cluster.home / "scheduler.yaml").write_text(SCHEDULER)
        (cluster.home / "own_plugin.py").write_text(PLUGIN)
        configured = Configured(cluster, token_for)
        configured.up(exist_ok=True).close()
        yield configured


@pytest.fixture
def configured(shared: Configured) -> Iterator[Configured]:
    yield shared
    shared.cluster.print_logs()  # pytest shows this output only if the test has failed.


def test_a_scheduler_plugin_of_the_user_binds_pods(configured: Configured) -> None:
    configured.cluster.fill()


def test_oidc_tokens_are_accepted_only_for_the_client_id(configured: Configured) -> None:
    assert "ada@example.test" in whoami(configured.cluster, configured.token_for("kubectl"))
    assert "Unauthorized" in whoami(configured.cluster, configured.token_for("another"))


def test_up_suggests_exist_ok_for_an_existing_cluster(configured: Configured) -> None:
    with pytest.raises(raykube.CommandFailed, match="exist_ok=True") as exists:
        configured.up()
    assert exists.value.code == 4


def test_an_enabled_admission_plugin_rejects_objects(configured: Configured) -> None:
    with (
        contextlib.closing(configured.up(exist_ok=True)) as kube,
        pytest.raises(raykube.ApiError, match="external IPs"),
    ):
        kube.apply(SERVICE)


def test_a_stopped_cluster_starts_with_a_changed_setting_and_keeps_the_others(
    configured: Configured,
) -> None:
    configured.cluster.raykube("stop")
    with pytest.raises(raykube.CommandFailed) as stopped:
        raykube.connect(ray_address="")
    assert stopped.value.code == 6
    assert isinstance(stopped.value.__cause__, ClusterStopped)

    change = "--set=api-server.enable_admission_plugins=null"
    with contextlib.closing(raykube.up(change, ray_address="")) as kube:
        kube.apply(SERVICE)
    identity = whoami(configured.cluster, configured.token_for("kubectl"))
    assert "[dev system:authenticated]" in identity


def test_a_handle_deletes_its_cluster(configured: Configured) -> None:
    raykube.connect(ray_address="").down()
    assert not configured.cluster.directory.exists()
