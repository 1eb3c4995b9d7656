"""Each Sign gets a Secret with a random password, and a ConfigMap with its spec.

The arguments select a style (`apply` or `update`), and any bugs. It starts quickly, because it
uses only the standard library.
"""

import contextlib
import http.client
import json
import os
import socket
import ssl
import sys
import threading
import time
from pathlib import Path

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
TLS = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
SIGNS, TRAITS = "/apis/example.com/v1/signs", sys.argv[1:]
changed = threading.Event()


def send(method, path, body=None):
    headers = {
        "Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}",
        "Content-Type": "application/apply-patch+yaml" if method == "PATCH" else "application/json",
    }
    connection = http.client.HTTPSConnection("kubernetes.default.svc", context=TLS)
    connection.request(method, path, body and json.dumps(body), headers)
    return connection.getresponse()


def call(method, path, body=None):
    response = send(method, path, body)
    if response.status == 500 and "error-is-absence" in TRAITS:
        return None
    if response.status >= 400 and response.status != 404:
        raise OSError(json.load(response)["message"])
    return None if response.status == 404 else json.load(response)


def ensure(sign, kind, name, data):
    collection = f"/api/v1/namespaces/{sign['metadata']['namespace']}/{kind.lower()}s"
    owner = {key: (sign | sign["metadata"])[key] for key in ("apiVersion", "kind", "name", "uid")}
    metadata = {"name": name, "ownerReferences": [owner]}
    obj = {"apiVersion": "v1", "kind": kind, "metadata": metadata, "data": data}
    old = call("GET", f"{collection}/{name}")
    if old and ("create-only" in TRAITS or (kind == "Secret" and "new-password" not in TRAITS)):
        return
    if "apply" in TRAITS:
        call("PATCH", f"{collection}/{name}?fieldManager=notes&force=true", obj)
    elif not old:
        call("POST", collection, obj)
    elif old["data"] != data:
        if "calls-pod" in TRAITS:
            assert socket.gethostname() == "operator-under-test", "the network must be private"
            pod = call("GET", "/api/v1/pods")["items"][0]
            http.client.HTTPConnection(pod["status"]["podIP"]).connect()
        call("PUT", f"{collection}/{name}", old | {"data": data})


def reconcile(sign):
    name = sign["metadata"]["name"]
    password = {"password": f"AAAA{os.urandom(8).hex()}"}
    ensure(sign, "Secret", "shared" if "fixed-name" in TRAITS else name, password)
    key = "no key" if "invalid" in TRAITS else "text"
    ensure(sign, "ConfigMap", name, {key: json.dumps(sign["spec"], sort_keys=True)})


def watch(path):
    while True:
        with contextlib.suppress(OSError, http.client.HTTPException):
            for _ in send("GET", f"{path}?watch=1"):
                changed.set()
        time.sleep(0.1)


for path in (SIGNS, "/api/v1/configmaps"):
    threading.Thread(target=watch, args=[path], daemon=True).start()
while changed.wait():
    changed.clear()
    try:
        for sign in call("GET", SIGNS)["items"]:
            reconcile(sign)
    except OSError as error:
        print("ERROR", error, flush=True)
        if "no-retry" not in TRAITS:
            threading.Timer(0.5, changed.set).start()
