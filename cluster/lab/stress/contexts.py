"""Turns one context of a user's kubeconfig into a file that can reach no other cluster."""

from __future__ import annotations

import base64
import json
import os
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

from cluster.machinery import config_files
from cluster.machinery.meta import Object

PLUGIN_S = 120.0
_FILES = ("certificate-authority", "client-certificate", "client-key")
_UNSUPPORTED = ("proxy-url", "tls-server-name", "auth-provider", "username", "as", "as-groups")
_DATA = config_files.strings(*_FILES, *(f"{name}-data" for name in _FILES))
_PLUGIN = {"command": str, "args": [str], "env": [config_files.strings("name", "value")]}
_FIELDS = {
    "contexts": [{"name": str, "context": config_files.strings("cluster", "user")}],
    "clusters": [{"name": str, "cluster": {**_DATA, "server": str}}],
    "users": [{"name": str, "user": {**_DATA, "token": str, "tokenFile": str, "exec": _PLUGIN}}],
}


def extract(file: Path, name: str) -> Object:
    """Return a kubeconfig with only this context, and with embedded credentials.

    Raises OSError or ValueError.
    """
    document = config_files.parse(file.read_bytes(), str(file), _FIELDS, lenient=True)

    def entry(kind: str, key: str | None) -> Object:
        entries = {
            each.get("name"): each for each in (document or {}).get(f"{kind}s") or () if each
        }
        if key not in entries:
            known = ", ".join(map(str, entries)) or "none"
            raise ValueError(f"{file} has no {kind} named {key!r} (it has: {known})")
        fields = {k: v for k, v in (entries[key].get(kind) or {}).items() if v}
        for field in fields.keys() & _UNSUPPORTED:
            raise ValueError(f"{file}: {field} of the {kind} {key} is not supported")
        for field in fields.keys() & _FILES:
            content = (file.parent / fields.pop(field)).read_bytes()
            fields.setdefault(f"{field}-data", base64.b64encode(content).decode())
        return fields

    context = entry("context", name)
    cluster = entry("cluster", context.get("cluster"))
    user = entry("user", context["user"]) if "user" in context else {}
    url = urlsplit(cluster.get("server", ""))
    if url.scheme not in ("http", "https") or not url.hostname or url.path.strip("/"):
        raise ValueError(f"{file}: the server of {name} must have the form https://HOST[:PORT]")
    if token_file := user.pop("tokenFile", ""):
        user["token"] = (file.parent / token_file).read_text(encoding="utf-8").strip()
    if plugin := user.pop("exec", None):
        user |= _run_plugin(plugin, cluster, file.parent)
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": name,
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "clusters": [{"name": name, "cluster": cluster}],
        "users": [{"name": name, "user": user}],
    }


def _run_plugin(plugin: Object, cluster: Object, directory: Path) -> Object:
    """Get credentials from a client-go credential plugin, as the kubeconfigs of clouds require."""
    program = plugin.get("command") or ""
    spec = {"interactive": False, "cluster": cluster if plugin.get("provideClusterInfo") else None}
    request = {"apiVersion": plugin.get("apiVersion"), "kind": "ExecCredential", "spec": spec}
    try:
        variables = {each["name"]: each["value"] for each in plugin.get("env") or ()}
        output = subprocess.check_output(
            [
                directory.absolute() / program if "/" in program else program,
                *(plugin.get("args") or ()),
            ],
            env=os.environ | variables | {"KUBERNETES_EXEC_INFO": json.dumps(request)},
            stdin=subprocess.DEVNULL,
            timeout=PLUGIN_S,
        )
        status = json.loads(output)["status"]
        if "token" in status:
            return {"token": status["token"]}
        pair = {"certificate": status["clientCertificateData"], "key": status["clientKeyData"]}
    except (OSError, subprocess.SubprocessError, ValueError, KeyError, TypeError) as error:
        raise ValueError(f"the credential plugin {program} failed: {error}") from None
    return {f"client-{k}-data": base64.b64encode(pem.encode()).decode() for k, pem in pair.items()}
