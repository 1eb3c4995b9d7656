apiVersion: v1
kind: Pod
metadata: {name: trainer}
spec:
  containers:
  - name: trainer
    image: busybox
    command: [sleep, "3600"]
    resources:
      requests: {cpu: "1", memory: 256Mi}  # For a GPU, add `limits: {nvidia.com/gpu: 1}`.
