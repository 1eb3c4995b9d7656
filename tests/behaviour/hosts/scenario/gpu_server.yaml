# Written like the Deployments for vLLM. The test provides the program in /tmp/driver.
apiVersion: v1
kind: ConfigMap
metadata: {name: model}
data: {name: first}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: vllm}
spec:
  selector: {matchLabels: {app: vllm}}
  template:
    metadata: {labels: {app: vllm}}
    spec:
      hostname: server
      runtimeClassName: nvidia
      terminationGracePeriodSeconds: 0
      securityContext: {runAsUser: 1234, fsGroup: 2345}
      tolerations: [{key: nvidia.com/gpu, operator: Exists}]
      containers:
        - name: vllm
          image: redis:7-alpine
          command: [redis-server, --unixsocket, /cache/socket]
          readinessProbe:
            exec: {command: [redis-cli, -s, /cache/socket, ping]}
            periodSeconds: 2
            timeoutSeconds: 30
          resources: {limits: {nvidia.com/gpu: 1}}
          volumeMounts:
            - {name: shm, mountPath: /dev/shm}
            - {name: cache, mountPath: /cache}
            - {name: model, mountPath: /cache/model}
            - {name: model, mountPath: /etc/model, subPath: config/name}
            - {name: program, mountPath: /usr/local/bin/cuda-version, readOnly: true}
      volumes:
        - {name: shm, emptyDir: {medium: Memory, sizeLimit: 2Gi}}
        - {name: cache, emptyDir: {}}
        - name: model
          configMap: {name: model, defaultMode: 0400, items: [{key: name, path: config/name}]}
        - {name: program, hostPath: {path: /tmp/driver/cuda-version}}
