"""Run short containers from Ray actors: python containers_from_actors.py [COUNT] [IMAGE]"""

import os
import sys

import ray

import raykube

COUNT = int(sys.argv[1]) if sys.argv[1:] else 200
IMAGE = sys.argv[2] if sys.argv[2:] else "busybox:1.37"


@ray.remote(scheduling_strategy="SPREAD", num_cpus=0.1)
class Worker:
    def square(self, kube: raykube.Cluster, number: int, crash: bool = False) -> int:
        with kube.run(IMAGE, "sleep 900", cpu=0.1, labels={"app": "square"}) as pod:
            if crash:
                os.kill(os.getpid(), 9)  # The cluster deletes the pod of a dead actor.
            pod.write_file("/tmp/job.sh", f"echo $(({number} * {number})) > /tmp/result")
            pod.exec(["sh", "/tmp/job.sh"], timeout_s=60, check=True)
            return int(pod.read_file("/tmp/result"))


ray.init()
kube = raykube.up(name="on-ray", nodes="auto", members=1, exist_ok=True)
# If some hosts lack raykube, use Worker.options(runtime_env=raykube.runtime_env()).
workers = [Worker.remote() for _ in range(4)]
squares = ray.get([workers[n % 4].square.remote(kube, n) for n in range(COUNT)])
print(f"{len(squares)} containers computed the sum {sum(squares)}")

try:
    ray.get(workers[0].square.remote(kube, 0, crash=True))
except ray.exceptions.RayActorError:
    for pod in kube.list("pods", selector="app=square"):
        kube.wait_gone("pod", pod["metadata"]["name"])
    print("Pods left by a killed actor:", len(kube.list("pods", selector="app=square")))
