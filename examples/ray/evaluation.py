"""Grade programs that must print the sum of a dataset, each in its own container."""

import subprocess

import ray

import raykube

CANDIDATES = {
    "sum": "{ total += $1 } END { print total }",
    "count": "END { print NR }",
    "crash": "BEGIN { exit 137 }",
    "loop": "BEGIN { while (1) {} }",
}


# Only failures of the cluster are retried. A candidate's own failure is a result.
@ray.remote(max_retries=5, retry_exceptions=[raykube.InfrastructureError])
def grade(kube: raykube.Cluster, program: str) -> str:
    mounts = {"/data": raykube.Mount.image("numbers:1")}
    idle = ["busybox", "sleep", "inf"]
    with kube.run("hello:1", idle, cpu=1, memory="128Mi", mounts=mounts, network=False) as pod:
        pod.write_file("/candidate.awk", program)
        try:
            result = pod.exec(["busybox", "awk", "-f", "/candidate.awk", "/data/all"], timeout_s=5)
        except subprocess.TimeoutExpired:
            return "timed out"
        except raykube.OutputLimitExceeded:
            return "too much output"
    if result.returncode:
        return f"exit code {result.returncode}"
    return "passed" if result.stdout == b"5050\n" else "wrong answer"


ray.init()
kube = raykube.connect()
grades = {name: grade.remote(kube, program) for name, program in CANDIDATES.items()}
for name, pending in grades.items():
    try:
        print(f"{name}: {ray.get(pending)}")
    except (raykube.InfrastructureError, ray.exceptions.WorkerCrashedError) as error:
        print(f"{name}: not graded: {error}")
