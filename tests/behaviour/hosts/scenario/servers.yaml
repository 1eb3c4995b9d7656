apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {selector: {app: redis}, ports: [{port: 6379}]}
---
apiVersion: v1
kind: Service
metadata: {name: postgres}
spec: {selector: {app: postgres}, ports: [{port: 5432}]}
---
apiVersion: v1
kind: Service
metadata: {name: nginx}
spec: {selector: {app: nginx}, ports: [{port: 80}]}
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
      nodeSelector: {first: "true"}  # Ray's head listens on port 6379 of this host.
      containers:
      - name: redis
        image: redis:7-alpine
        args: [--appendonly, "yes", --appendfsync, always]
        readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1, timeoutSeconds: 30}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres}
spec:
  serviceName: postgres
  selector: {matchLabels: {app: postgres}}
  template:
    metadata: {labels: {app: postgres}}
    spec:
      nodeSelector: {last: "true"}
      containers:
      - name: postgres
        image: registry.test/library/postgres:15
        env: [{name: POSTGRES_PASSWORD, value: secret}]
        readinessProbe:
          exec: {command: [pg_isready, -h, 127.0.0.1, -U, postgres, -t, "30"]}
          periodSeconds: 2
          timeoutSeconds: 30
        volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: nginx}
spec:
  replicas: 2
  selector: {matchLabels: {app: nginx}}
  template:
    metadata: {labels: {app: nginx}}
    spec:
      nodeSelector: {last: "true"}
      containers:
      - name: nginx
        image: registry.test/library/nginx:stable
        readinessProbe: {httpGet: {port: 80}, periodSeconds: 1, timeoutSeconds: 30}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: client}
spec:
  selector: {matchLabels: {app: client}}
  template:
    metadata: {labels: {app: client}}
    spec:
      containers:
      - name: client
        image: registry.test/library/postgres:15
        args: [sh, -c, "trap exit INT TERM; sleep 9999 & wait"]
        env: [{name: PGPASSWORD, value: secret}, {name: PGCONNECT_TIMEOUT, value: "20"}]
        securityContext: {runAsUser: 65534}
