"""The OIDC discovery and JWKS endpoints, which let other systems verify service account tokens."""

from __future__ import annotations

import re
from typing import Any

from cluster.apiserver.authn.service_accounts import Issuer
from cluster.http.messages import Request, Response
from cluster.machinery import jwt
from cluster.machinery.codec import json_codec

DISCOVERY = "/.well-known/openid-configuration"
JWKS = "/openid/v1/jwks"
PATHS = (DISCOVERY, JWKS)
_HOST = re.compile(r"(\[[0-9a-fA-F:.]+\]|[\w.-]+)(:\d+)?", re.A)


class OpenIdPages:
    """Serves the OIDC discovery document and the JWKS of the service account issuer.

    The JWKS URL uses the address at which the client requested the discovery document, because pods
    and external clients reach the server at different addresses.
    """

    def __init__(self, issuer: Issuer, address: str) -> None:
        """Create the handler. `address` is used for requests without a Host header."""
        self._issuer, self._address = issuer, address

    def answer(self, request: Request) -> Response | None:
        """Serve the discovery document or the JWKS, or return None for other paths."""
        path = request.path.rstrip("/")
        if path not in PATHS:
            return None
        signer = self._issuer.signer
        cached = {"Cache-Control": f"public, max-age={signer.fresh_s:.0f}"}
        if path == JWKS:
            keys = {"keys": [jwt.to_jwk(key) for key in signer.published]}
            return Response(200, json_codec.encode(keys), "application/jwk-set+json", cached)
        asked = request.headers.get("host", "")
        host = asked if _HOST.fullmatch(asked) else self._address
        return Response(200, json_codec.encode(self._discovery(host)), headers=cached)

    def _discovery(self, host: str) -> dict[str, Any]:
        algorithms = {key.algorithm for key in self._issuer.signer.published}
        return {
            "issuer": self._issuer.url,
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": sorted(algorithms),
            "jwks_uri": self._issuer.jwks_uri or f"https://{host}{JWKS}",
        }
