"""Writes to the API and requests the Service `web` until standard input closes, then reports."""

import http.client
import itertools
import json
import sys
import threading
import time

import raykube

kube = raykube.connect()
address = kube.service_address("web")
done = threading.Event()
acknowledged: dict[str, float] = {}
responses: list[object] = []


def write() -> None:
    while not done.wait(0.1):
        name = f"write-{time.time_ns()}"
        try:
            kube.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})
            acknowledged[name] = time.monotonic()
        except Exception as error:
            print(f"{time.ctime()}: write failed: {error!r}", file=sys.stderr)


def request() -> None:
    while not done.wait(0.1):
        connection = http.client.HTTPConnection(*address, timeout=30)
        try:
            connection.request("GET", "/")
            responses.append(connection.getresponse().status)
        except (OSError, http.client.HTTPException) as error:
            responses.append(f"{time.ctime()}: {error!r}")
        connection.close()


threads = [threading.Thread(target=work) for work in (write, request)]
for thread in threads:
    thread.start()
print("started", flush=True)
sys.stdin.read()
done.set()
for thread in threads:
    thread.join()
report = {
    "writes": [*acknowledged],
    "longest_pause_s": max(b - a for a, b in itertools.pairwise(acknowledged.values())),
    "requests": len(responses),
    "failures": [each for each in responses if each != 200],
}
json.dump(report, sys.stdout)
