# One PostgreSQL server, whose volume is prepared for disk faults.
apiVersion: v1
kind: Namespace
metadata: {name: postgres}
---
apiVersion: v1
kind: Service
metadata: {name: postgres, namespace: postgres}
spec: {selector: {app: postgres}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres, namespace: postgres}
spec:
  selector: {matchLabels: {app: postgres}}
  template:
    metadata:
      labels: {app: postgres}
      annotations: {chaos.raykube.dev/prepare-volumes: data}
    spec:
      containers:
      - name: postgres
        image: postgres:15
        resources: {requests: {cpu: 100m}}
        args: [postgres, -c, fsync=$(FSYNC), -c, recovery_init_sync_method=syncfs]
        env:
        - {name: FSYNC, value: "on"}
        - {name: POSTGRES_PASSWORD, value: example}
        - {name: PGDATA, value: /var/lib/postgresql/data/pgdata}
        volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
        startupProbe:   # With fsync off, a power cut could otherwise destroy the startup files too.
          exec: {command: [sh, -c, "pg_isready -U postgres -h 127.0.0.1 && sync -f $PGDATA"]}
          periodSeconds: 4
          timeoutSeconds: 10
          failureThreshold: 300
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
