# One server of the release that Jepsen tested, without a persistent volume.
apiVersion: v1
kind: Namespace
metadata: {name: postgres12}
---
apiVersion: v1
kind: Service
metadata: {name: postgres, namespace: postgres12}
spec: {selector: {app: postgres}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres, namespace: postgres12}
spec:
  selector: {matchLabels: {app: postgres}}
  template:
    metadata: {labels: {app: postgres}}
    spec:
      volumes: [{name: data, emptyDir: {medium: Memory}}]
      containers:
      - name: postgres
        image: postgres:12.3
        resources: {requests: {cpu: 100m}}
        # The workload causes many deadlocks and serialization failures.
        args: [postgres, -c, deadlock_timeout=20ms, -c, log_min_messages=fatal]
        env: [{name: POSTGRES_PASSWORD, value: example}, {name: PGDATA, value: /data/pgdata}]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 2}
