"""Service account tokens: valid requests and the resulting claims."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from api_fixture import RunningApi
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from actors.seams import system_seams
from cluster.apiserver.authn.service_accounts import Binding, Issuer
from cluster.apiserver.authn.signers import OwnKeys
from cluster.machinery import jwt, meta
from cluster.machinery.token_volume import INJECTED_S

SPACE = "/api/v1/namespaces/default"
PATH = f"{SPACE}/serviceaccounts/robot/token"


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    running = RunningApi(tmp_path_factory.mktemp("api"))
    running.json("POST", f"{SPACE}/serviceaccounts", {"metadata": {"name": "robot"}})
    yield running
    running.close()


def test_a_token_is_issued_only_for_the_intended_account(api: Any) -> None:
    uid = api.json("GET", f"{SPACE}/serviceaccounts/robot")[1]["metadata"]["uid"]
    code, answer = api.json("POST", PATH, {"metadata": {"uid": uid}})
    assert (code, answer["metadata"]["uid"]) == (201, uid)
    code, answer = api.json("POST", PATH, {"metadata": {"uid": "earlier"}})
    assert code == 409
    assert answer["message"] == (
        'Operation cannot be fulfilled on TokenRequest.authentication.k8s.io "robot": the UID in '
        f"the token request (earlier) does not match the UID of the service account ({uid})"
    )
    code, answer = api.json("POST", PATH, {"metadata": {"name": "other"}})
    assert (code, answer["details"]["causes"][0]["field"]) == (422, "metadata.name")


def test_the_token_of_a_pod_names_its_node_even_if_that_is_gone(api: Any) -> None:
    containers = [{"name": "c", "image": "i"}]
    spec = {"nodeName": "gone", "serviceAccountName": "robot", "containers": containers}
    assert api.json("POST", f"{SPACE}/pods", {"metadata": {"name": "p"}, "spec": spec})[0] == 201
    bound = {"apiVersion": "v1", "kind": "Pod", "name": "p"}
    _, answer = api.json("POST", PATH, {"spec": {"boundObjectRef": bound}})
    claims = jwt.claims_unverified(answer["status"]["token"])
    assert claims["kubernetes.io"]["node"] == {"name": "gone"}


def test_extended_tokens_keep_working_for_programs_that_read_them_once(api: Any) -> None:
    containers = [{"name": "c", "image": "i"}]
    pod = {"metadata": {"name": "old"}, "spec": {"containers": containers}}
    pod["spec"]["serviceAccountName"] = "robot"
    _, made = api.json("POST", f"{SPACE}/pods", pod)
    (volume,) = made["spec"]["volumes"]
    asked_s = volume["projected"]["sources"][0]["serviceAccountToken"]["expirationSeconds"]
    bound = {"apiVersion": "v1", "kind": "Pod", "name": "old"}

    def life_s(**spec: Any) -> tuple[int, int]:
        """Return the seconds until the kubelet replaces the token, and until it expires."""
        _, answer = api.json("POST", PATH, {"spec": {"expirationSeconds": asked_s, **spec}})
        claims = jwt.claims_unverified(answer["status"]["token"])
        replaced_s = meta.parse_time(answer["status"]["expirationTimestamp"])
        return round(replaced_s) - claims["iat"], claims["exp"] - claims["iat"]

    assert life_s(boundObjectRef=bound) == (asked_s, 365 * 24 * 3600)
    assert life_s() == (asked_s, asked_s)
    assert life_s(boundObjectRef=bound, audiences=["vault"]) == (asked_s, asked_s)
    assert life_s(boundObjectRef=bound, expirationSeconds=3600) == (3600, 3600)


def test_pod_tokens_have_the_requested_lifetime_if_the_extension_is_off() -> None:
    issuer = Issuer(
        system_seams(), {"extend_expiration": False}, OwnKeys(jwt.new_signing_key(), ())
    )
    of_pod = Binding("Pod", "p", "u")
    assert issuer.life_s(INJECTED_S, issuer.audiences, of_pod) == INJECTED_S


def test_a_certificate_is_identified_by_its_digest(api: Any) -> None:
    _, answer = api.json("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", {})
    shown = x509.load_pem_x509_certificate(Path(api.admin["cert"]).read_bytes())
    digest = hashlib.sha256(shown.public_bytes(Encoding.DER)).hexdigest()
    assert answer["status"]["userInfo"]["extra"] == {
        "authentication.kubernetes.io/credential-id": [f"X509SHA256={digest}"]
    }
