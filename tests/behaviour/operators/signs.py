"""An operator that works only in a pod. Each Sign gets the ConfigMap that it names.

It has a webhook, and two bugs: a renamed ConfigMap stays, and a Sign without a text crashes it.
"""

import http.client
import http.server
import json
import os
import socket
import ssl
import threading
from pathlib import Path

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
CORE = f"/api/v1/namespaces/{(ACCOUNT / 'namespace').read_text()}"
HEADERS = {
    "Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}",
    "Content-Type": "application/apply-patch+yaml",
}


def call(method, path, body=None):
    context = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
    connection = http.client.HTTPSConnection("kubernetes.default.svc", context=context)
    connection.request(method, path, body and json.dumps(body), HEADERS)
    return connection.getresponse()


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        review["response"] = {
            "uid": request["uid"],
            "allowed": bool(request["object"]["spec"]["map"]),
        }
        self.send_response(200)
        self.send_header("Content-Length", str(len(body := json.dumps(review).encode())))
        self.end_headers()
        self.wfile.write(body)


def serve_webhook():
    directory, context = os.environ["WEBHOOK_CERT_DIR"], ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{directory}/tls.crt", f"{directory}/tls.key")
    server = http.server.HTTPServer(("127.0.0.1", 9443), Webhook)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def reconcile(sign):
    owner = {key: (sign | sign["metadata"])[key] for key in ("apiVersion", "kind", "name", "uid")}
    metadata = {"name": sign["spec"]["map"], "ownerReferences": [owner]}
    data = {"text": sign["spec"]["text"]}
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}
    call("PATCH", f"{CORE}/configmaps/{metadata['name']}?fieldManager=signs", body)


assert len(Path("/proc/net/route").read_text().splitlines()) <= 1, "a route leads outside"
assert os.readlink("/proc/self/ns/net") != os.environ["HOST_NETWORK"]
assert call("GET", f"{CORE}/pods/{socket.gethostname()}").status == 200
serve_webhook()
while True:
    try:
        for event in map(json.loads, call("GET", "/apis/example.com/v1/signs?watch=1")):
            if event.get("type") in ("ADDED", "MODIFIED"):
                reconcile(event["object"])
    except (OSError, http.client.HTTPException) as error:
        print("watching again after", error)
