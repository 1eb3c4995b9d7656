"""The client for etcd 3.4 or later, through its JSON gateway."""

from __future__ import annotations

from typing import Any
from urllib.parse import urlsplit

from etcd3gw.client import Etcd3Client

_SOCKET_TIMEOUT_S = 10


class Client:
    def __init__(
        self, endpoint: str, serializable: bool = False, ttl: int = 10, **tls: Any
    ) -> None:
        """Connect to a host or a URL. `tls` may have `ca_cert`, `cert_cert` and `cert_key`."""
        url = urlsplit(endpoint if "://" in endpoint else f"http://{endpoint}")
        self._etcd: Any = Etcd3Client(
            url.hostname or "", url.port or 2379, url.scheme, timeout=_SOCKET_TIMEOUT_S,
            api_path="/v3/", **tls,
        )  # fmt: skip
        self._etcd.session.trust_env = False
        self._serializable, self._ttl_s = serializable, ttl
        self._lease: Any = None

    def add(self, key: str, element: int) -> None:
        self._etcd.put(f"{key}/{element}", str(element))

    def members(self, key: str) -> list[bytes]:
        return [value for value, _ in self._etcd.get_prefix(f"{key}/")]

    def read(self, key: str) -> Any:
        return next(iter(self._etcd.get(key, serializable=self._serializable)), None)

    def write(self, key: str, value: int) -> None:
        self._etcd.put(key, str(value))

    def cas(self, key: str, old: int, new: int) -> Any:
        return self._etcd.replace(key, str(old), str(new))

    def acquire(self, key: str) -> bool:
        """Create the key with a new lease, unless the key exists."""
        if self._etcd.get(key):
            return False
        self._lease = self._etcd.lease(self._ttl_s)
        return bool(self._etcd.create(key, "held", lease=self._lease))

    def release(self, key: str) -> None:
        self._lease.revoke()
        self._lease = None

    def close(self) -> None:
        with self._etcd.session:
            if self._lease is not None:
                self._lease.revoke()
