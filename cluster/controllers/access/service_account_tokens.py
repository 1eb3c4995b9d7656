"""Populates Secrets of type service-account-token with a token for their ServiceAccount.

Such a token stays valid as long as the Secret and the account exist, so these Secrets are never
created automatically.
"""

from __future__ import annotations

import base64
import copy
from collections.abc import Iterable, Sequence

from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.removal import remove_unless_replaced
from cluster.machinery import jwt, meta
from cluster.machinery.meta import Object

TYPE = "kubernetes.io/service-account-token"
ISSUER, CLAIM_PREFIX = "kubernetes/serviceaccount", "kubernetes.io/serviceaccount"
NAME, UID = "kubernetes.io/service-account.name", "kubernetes.io/service-account.uid"


class ServiceAccountTokens(Controller):
    """Adds a token and `root_ca` to each service account token Secret.

    Tokens are signed with the key in the file `config["service_account_key"]`.
    """

    name = "serviceaccount-token"
    account = ""  # As in Kubernetes, it uses the manager's own credentials.

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        with open(context.config["service_account_key"], "rb") as file:
            self._key = jwt.SigningKey(file.read())

    def watches(self) -> Sequence[Watch]:
        return [Watch("secrets", _of_type), Watch("serviceaccounts", self._of_account)]

    def _of_account(self, account: Object) -> Iterable[str]:
        wanted = meta.namespace(account), meta.name(account)
        for secret in self.informers.of("secrets").list():
            named = (secret["metadata"].get("annotations") or {}).get(NAME)
            if secret.get("type") == TYPE and (meta.namespace(secret), named) == wanted:
                yield meta.key(secret)

    async def reconcile(self, key: str) -> Result | None:
        secret = self.informers.of("secrets").get(key)
        if secret is None:
            await self._remove_references(key)
        if secret is None or secret.get("type") != TYPE:
            return None
        annotations = secret["metadata"].get("annotations") or {}
        namespace = meta.namespace(secret)
        account = self.informers.of("serviceaccounts").get(f"{namespace}/{annotations.get(NAME)}")
        if account is None or annotations.get(UID) not in (None, "", account["metadata"]["uid"]):
            account = await self._newest(namespace, annotations.get(NAME) or "")
        uid = "" if account is None else account["metadata"]["uid"]
        if account is None or annotations.get(UID) not in (None, "", uid):
            await self._delete(secret)
            return None
        wanted = self._filled(secret, account)
        if wanted != secret:
            await self.client.update("secrets", wanted)
        return None

    async def _remove_references(self, key: str) -> None:
        """Remove a deleted token from the ServiceAccounts that list it."""
        namespace, name = meta.split_key(key)
        for account in self.informers.of("serviceaccounts").list():
            listed = account.get("secrets") or []
            kept = [reference for reference in listed if reference.get("name") != name]
            if meta.namespace(account) == namespace and kept != listed:
                await self.client.update("serviceaccounts", {**account, "secrets": kept})

    async def _newest(self, namespace: str, name: str) -> Object | None:
        return await self.client.find("serviceaccounts", name, namespace) if name else None

    async def _delete(self, secret: Object) -> None:
        await remove_unless_replaced(self.client, "secrets", secret, "its service account is gone")

    def _filled(self, secret: Object, account: Object) -> Object:
        """Return a copy of the Secret with the current CA and the missing keys."""
        new = copy.deepcopy(secret)
        new["metadata"]["annotations"][UID] = account["metadata"]["uid"]
        data = new["data"] = dict(secret.get("data") or {})
        namespace = meta.namespace(secret)
        if root_ca := self.context.config["root_ca"]:
            data["ca.crt"] = _encoded(root_ca)
        data["namespace"] = data.get("namespace") or _encoded(namespace)
        if not data.get("token"):
            data["token"] = _encoded(self._key.sign(claims(secret, account)))
        return new


def claims(secret: Object, account: Object) -> dict[str, str]:
    """Return the JWT claims of the token in a Secret."""
    namespace, name = meta.namespace(secret), meta.name(account)
    return {
        "iss": ISSUER,
        f"{CLAIM_PREFIX}/namespace": namespace,
        f"{CLAIM_PREFIX}/secret.name": meta.name(secret),
        f"{CLAIM_PREFIX}/service-account.name": name,
        f"{CLAIM_PREFIX}/service-account.uid": account["metadata"]["uid"],
        "sub": f"system:serviceaccount:{namespace}:{name}",
    }


def _of_type(secret: Object) -> Iterable[str]:
    return [meta.key(secret)] if secret.get("type") == TYPE else []


def _encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
