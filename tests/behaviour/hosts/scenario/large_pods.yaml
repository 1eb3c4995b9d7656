apiVersion: apps/v1
kind: StatefulSet
metadata: {name: large}
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: large}}
  template:
    metadata: {labels: {app: large}}
    spec:
      containers:
      - name: redis
        image: redis:7-alpine
        resources: {requests: {cpu: 1500m}}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: daemon}
spec:
  selector: {matchLabels: {app: daemon}}
  template:
    metadata: {labels: {app: daemon}}
    spec:
      containers: [{name: redis, image: "redis:7-alpine"}]
