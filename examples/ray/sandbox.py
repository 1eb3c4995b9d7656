import raykube

kube = raykube.connect()
with kube.run("python:3.15-slim", memory="1Gi", lifetime_s=600) as pod:
    pod.write_file("/tmp/job.py", "print(6 * 7)")
    print(pod.exec(["python", "/tmp/job.py"], timeout_s=30).stdout)
