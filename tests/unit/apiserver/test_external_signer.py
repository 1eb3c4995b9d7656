"""An external program signs service account tokens."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from concurrent import futures
from pathlib import Path
from typing import Any

import grpc
import pytest
from api_fixture import RunningApi
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from jwt import PyJWK, PyJWS
from jwt.algorithms import ECAlgorithm
from jwt.utils import base64url_decode
from patience import eventually

from cluster.apiserver.authn import external_signer_pb2 as pb
from cluster.machinery import jwt

ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"


class Program:
    """The signer: `key_id` names the key that signs, `published` is false for a secret one."""

    def __init__(self, socket: Path) -> None:
        self.keys = {name: ec.generate_private_key(ec.SECP384R1()) for name in ("one", "two")}
        self.known, self.key_id, self.published = ["one"], "one", True
        self.server = grpc.server(futures.ThreadPoolExecutor(2))
        answers = {
            "Sign": (self.sign, pb.SignJWTRequest),
            "FetchKeys": (self.fetch, pb.FetchKeysRequest),
            "Metadata": (self.about, pb.MetadataRequest),
        }
        handlers = {
            name: grpc.unary_unary_rpc_method_handler(
                answer, kind.FromString, lambda message: message.SerializeToString()
            )
            for name, (answer, kind) in answers.items()
        }
        service = grpc.method_handlers_generic_handler("v1.ExternalJWTSigner", handlers)
        self.server.add_generic_rpc_handlers((service,))
        self.server.add_insecure_port(f"unix:{socket}")
        self.server.add_insecure_port(f"unix-abstract:{socket}")
        self.server.start()

    def sign(self, request: Any, context: Any) -> Any:
        claims = base64url_decode(request.claims)
        key = PyJWK(ECAlgorithm.to_jwk(self.keys[self.key_id], as_dict=True), "ES384")
        token = PyJWS().encode(claims, key, "ES384", {"kid": self.key_id})
        header, _, signature = token.split(".")
        return pb.SignJWTResponse(header=header, signature=signature)

    def fetch(self, request: Any, context: Any) -> Any:
        keys = [
            pb.Key(
                key_id=name,
                key=self.keys[name]
                .public_key()
                .public_bytes(
                    serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
                ),
                exclude_from_oidc_discovery=not self.published,
            )
            for name in self.known
        ]
        return pb.FetchKeysResponse(keys=keys, refresh_hint_seconds=60)

    def about(self, request: Any, context: Any) -> Any:
        return pb.MetadataResponse(max_token_expiration_seconds=1800)


@pytest.fixture
def program(tmp_path: Path) -> Iterator[Program]:
    found = Program(tmp_path / "signer.sock")
    yield found
    found.server.stop(None).wait()


@pytest.fixture
def api(tmp_path: Path, program: Program) -> Iterator[Any]:
    running = RunningApi(
        tmp_path, service_account={"signing_endpoint": str(tmp_path / "signer.sock")}
    )
    running.json("POST", ACCOUNTS, {"metadata": {"name": "robot"}})
    eventually(lambda: running.json("GET", "/openid/v1/jwks")[1]["keys"])
    yield running
    running.close()


def ask(api: Any, **spec: Any) -> tuple[int, dict[str, str], Any]:
    """Request a token."""
    headers = {"Content-Type": "application/json"}
    body = json.dumps({"spec": spec}).encode()
    code, told, answer = api.raw("POST", f"{ACCOUNTS}/robot/token", body, headers)
    return code, told, json.loads(answer)


def who(api: Any, token: str) -> Any:
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    reviews = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
    code, _, answer = api.raw("POST", reviews, b"{}", headers, anonymous=True)
    return json.loads(answer)["status"]["userInfo"]["username"] if code == 201 else code


def test_signer_tokens_are_accepted_and_limited_to_its_maximum_lifetime(api: Any) -> None:
    code, headers, answer = ask(api, expirationSeconds=3600)
    token = answer["status"]["token"]
    assert (code, jwt.header_unverified(token)["kid"]) == (201, "one")
    claims = jwt.claims_unverified(token)
    assert claims["exp"] - claims["iat"] == 1800
    shortened = "requested expiration of 3600 seconds shortened to 1800 seconds"
    assert headers["warning"] == f'299 - "{shortened}"'
    assert who(api, token) == "system:serviceaccount:default:robot"
    (key,) = api.json("GET", "/openid/v1/jwks")[1]["keys"]
    assert (key["kid"], key["crv"]) == ("one", "P-384")


def test_keys_are_refetched_for_an_unknown_key_id(api: Any, program: Program) -> None:
    program.known, program.key_id = ["one", "two"], "two"
    token = eventually(lambda: ask(api)[2]["status"]["token"])
    assert jwt.header_unverified(token)["kid"] == "two"
    assert who(api, token) == "system:serviceaccount:default:robot"


def test_an_unverifiable_token_is_not_issued(api: Any, program: Program) -> None:
    program.known, program.key_id, program.published = ["one", "two"], "two", False

    def refused() -> Any:
        code, _, answer = ask(api)
        return code == 500 and "(kid: two) is excluded from OIDC discovery" in answer["message"]

    eventually(refused)


def test_a_token_becomes_valid_when_its_key_is_listed(api: Any, program: Program) -> None:
    program.key_id = "two"
    token = eventually(lambda: ask(api)[2]["status"]["token"])
    assert who(api, token) == 401
    program.known = ["one", "two"]
    eventually(lambda: who(api, token) == "system:serviceaccount:default:robot")


def test_withdrawing_a_key_invalidates_its_tokens(tmp_path: Path, program: Program) -> None:
    settings = {"signing_endpoint": f"@{tmp_path}/signer.sock"}
    with contextlib.closing(RunningApi(tmp_path, service_account=settings)) as api:
        api.json("POST", ACCOUNTS, {"metadata": {"name": "robot"}})
        token = eventually(lambda: ask(api)[2]["status"]["token"])
        assert who(api, token) == "system:serviceaccount:default:robot"
        program.known, program.key_id = ["two"], "two"
        eventually(lambda: ask(api)[0] == 201)
        assert who(api, token) == 401
