"""Selects the credentials for a webhook from the users of a kubeconfig file.

As in upstream's WebhookAdmissionConfiguration, a user is named after a server (`NAME.NAMESPACE.svc`
or a host, with `:PORT` unless it is 443), a domain (`*.NAMESPACE.svc`) or `*`.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterator, Mapping
from typing import Any

from cluster.client.config import ClientConfig, users_of

HTTPS_PORT = 443


class WebhookIdentities:
    """The credentials for webhooks. There are none if no file is configured."""

    def __init__(self, config: Mapping[str, Any]) -> None:
        """Load the credentials that a WebhookAdmissionConfiguration refers to.

        Raises OSError or ValueError if the kubeconfig file is unreadable or invalid.
        """
        path = config.get("kubeConfigFile")
        self._users: Mapping[str, ClientConfig] = users_of(str(path)) if path else {}

    def present(self, server: str, port: int, context: ssl.SSLContext) -> None:
        """Load the client certificate for this server into `context`, if there is one."""
        user = self._of(server, port)
        if user is not None:
            user.load_certificate(context)

    def headers(self, server: str, port: int) -> list[tuple[str, str]]:
        """Return the Authorization header for this server, if it has a token."""
        user = self._of(server, port)
        return [("Authorization", f"Bearer {user.token}")] if user and user.token else []

    def _of(self, server: str, port: int) -> ClientConfig | None:
        for name in _names(server, port):
            if name in self._users:
                return self._users[name]
        return None


def _names(server: str, port: int) -> Iterator[str]:
    """Yield the kubeconfig user names to try for a server, from the most specific to `*`."""
    end = "" if port == HTTPS_PORT else f":{port}"
    yield f"{server}{end}"
    rest = server
    while "." in rest:
        rest = rest.partition(".")[2]
        yield f"*.{rest}{end}"
    yield "*"
