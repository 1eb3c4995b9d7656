"""Run Redis as a StatefulSet on a Ray cluster, and use it from Ray tasks.

    python examples/ray/redis_from_tasks.py
    ray job submit --working-dir examples/ray -- python redis_from_tasks.py

The script joins the Ray cluster of this host, or starts one. Without access to Docker Hub, the pod
runs the host's own `redis-server`.
"""

import math
import secrets
import socket
import time

import ray

import raykube

REDIS = """
apiVersion: v1
kind: Service
metadata: {name: redis}
spec:
  type: NodePort  # Also reachable from Ray hosts without a node, and without root.
  selector: {app: redis}
  ports: [{port: 6379}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - name: redis
        image: redis:7-alpine
        command: [redis-server, --bind, $(POD_IP), --protected-mode, "no", --dir, /data,
                  --appendonly, "yes", --requirepass, $(PASSWORD)]
        env:
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: PASSWORD, valueFrom: {secretKeyRef: {name: redis, key: password}}}
        readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
"""
PASSWORD = secrets.token_hex(16)
TASKS, NUMBERS_PER_TASK = 8, 10_000


def redis(kube: raykube.Cluster, command: str) -> int:
    """Send one command whose reply is an integer. A real program would use the package `redis`."""
    for _ in range(60):  # A Service routes to a pod shortly after the pod has become ready.
        try:
            connection = socket.create_connection(kube.service_address("redis"), timeout=10)
            break
        except OSError:
            time.sleep(0.5)
    else:
        raise TimeoutError("Redis does not accept connections")
    with connection, connection.makefile() as replies:
        connection.sendall(f"AUTH {PASSWORD}\r\n{command}\r\n".encode())
        replies.readline()
        return int(replies.readline().removeprefix(":"))


@ray.remote
def record_primes(kube: raykube.Cluster, first: int) -> None:
    numbers = range(max(first, 2), first + NUMBERS_PER_TASK)
    primes = [n for n in numbers if all(n % d for d in range(2, math.isqrt(n) + 1))]
    redis(kube, f"SADD primes {' '.join(map(str, primes))}")


def main() -> None:
    ray.init()
    kube = raykube.up(name="redis-example", nodes="auto", members=1)
    try:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "redis"}}
        kube.apply({**secret, "stringData": {"password": PASSWORD}})
        kube.apply(REDIS)
        kube.wait_ready("statefulset", "redis", timeout_s=300)
        print(kube.logs("redis-0", tail=1), end="")

        # The runtime environment brings raykube to the hosts that do not have it.
        task = record_primes.options(runtime_env=raykube.runtime_env())
        ray.get([task.remote(kube, n * NUMBERS_PER_TASK) for n in range(TASKS)])
        print(f"Ray tasks stored {redis(kube, 'SCARD primes')} primes")

        old = kube.get("pod", "redis-0")["metadata"]["uid"]
        kube.delete("pod", "redis-0")
        kube.wait("pod", "redis-0", lambda pod: pod["metadata"]["uid"] != old)
        kube.wait_ready("pod", "redis-0", timeout_s=300)
        print(f"After a restart, Redis still has {redis(kube, 'SCARD primes')} primes")
    finally:
        kube.down()


if __name__ == "__main__":
    main()
