"""Sends a request to each Service in servers.yaml from a task on each host.

The argument is the address of the Ray cluster, or `local` to start one.
"""

import json
import socket
import struct
import sys

import ray

import raykube

REQUESTS = {
    "redis": b"PING\r\n",
    "nginx": b"GET / HTTP/1.0\r\n\r\n",
    "postgres": struct.pack("!II", 8, 80877103),  # A server without TLS declines this with N.
}


@ray.remote(num_cpus=0)
def send_requests(kube: raykube.Cluster) -> dict[str, str]:
    responses = {}
    for name, request in REQUESTS.items():
        with socket.create_connection(kube.service_address(name), timeout=60) as connection:
            connection.sendall(request)
            responses[name] = connection.recv(12).decode(errors="replace").strip()
    return responses


kube = raykube.connect()
own = {"include_dashboard": False, "object_store_memory": 80_000_000}
ray.init(sys.argv[1], log_to_driver=False, **(own if sys.argv[1] == "local" else {}))
hosts = [{"ray.io/node-id": node["NodeID"]} for node in ray.nodes() if node["Alive"]]
tasks = [send_requests.options(label_selector=host).remote(kube) for host in hosts]
print(json.dumps(ray.get(tasks)))
