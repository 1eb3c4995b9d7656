# Two PostgreSQL servers under Patroni, which elects the primary through the Kubernetes API.
apiVersion: v1
kind: Namespace
metadata: {name: patroni}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: patroni, namespace: patroni}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: patroni, namespace: patroni}
rules:
- {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch, create, patch, update, delete]}
- {apiGroups: [""], resources: [pods], verbs: [get, list, watch, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: patroni, namespace: patroni}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: patroni}
subjects: [{kind: ServiceAccount, name: patroni}]
---
apiVersion: v1
kind: Service
metadata: {name: primary, namespace: patroni}
spec: {selector: {app: patroni, role: master}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: patroni, namespace: patroni}
spec:
  replicas: 2
  selector: {matchLabels: {app: patroni}}
  template:
    metadata: {labels: {app: patroni, cluster-name: patroni}}
    spec:
      serviceAccountName: patroni
      terminationGracePeriodSeconds: 5
      securityContext: {runAsUser: 101, runAsGroup: 103, fsGroup: 103, fsGroupChangePolicy: OnRootMismatch}
      containers:
      - name: patroni
        image: ghcr.io/zalando/spilo-15:3.0-p1
        resources: {requests: {cpu: 100m}}
        # As PID 1, this release of Patroni logs in a signal handler, which can deadlock.
        command: [sh, -c, "patroni & trap 'kill $!; wait' TERM; wait $!"]
        env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - name: PATRONI_CONFIGURATION
          value: |
            name: $(POD)
            scope: patroni
            kubernetes: {namespace: $(NAMESPACE), labels: {app: patroni}}
            restapi: {listen: "0.0.0.0:8008", connect_address: "$(IP):8008"}
            bootstrap:
              dcs:
                synchronous_mode: false
                synchronous_mode_strict: true
                ttl: 20
                loop_wait: 3
                retry_timeout: 8
                postgresql: {use_pg_rewind: true}
            postgresql:
              listen: 0.0.0.0:5432
              connect_address: $(IP):5432
              data_dir: /data/pgdata
              bin_dir: /usr/lib/postgresql/15/bin
              pgpass: /tmp/pgpass
              parameters: {unix_socket_directories: /tmp}
              basebackup: {checkpoint: fast}
              pg_hba: [host all all all md5, host replication all all md5]
              authentication:
                superuser: {username: postgres, password: example}
                replication: {username: replicator, password: example}
        readinessProbe: {httpGet: {port: 8008, path: /read-only}, periodSeconds: 4, timeoutSeconds: 4}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
