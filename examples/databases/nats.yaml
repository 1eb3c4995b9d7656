# Three NATS servers with JetStream, which sync every write.
apiVersion: v1
kind: Namespace
metadata: {name: nats}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: nats, namespace: nats}
data:
  nats.conf: |
    server_name: $POD
    http: 8222
    jetstream {store_dir: /data, sync_interval: always}
    cluster {
      name: example, port: 6222, no_advertise: true
      routes: ["nats://nats-0.nats:6222", "nats://nats-1.nats:6222", "nats://nats-2.nats:6222"]
    }
---
apiVersion: v1
kind: Service
metadata: {name: nats, namespace: nats}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: nats}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: nats, namespace: nats}
spec:
  replicas: 3
  serviceName: nats
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: nats}}
  template:
    metadata: {labels: {app: nats}}
    spec:
      containers:
      - name: nats
        image: nats:2.12.1
        command: [/nats-server, -c, /conf/nats.conf]
        resources: {requests: {cpu: 100m}}
        env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
        readinessProbe: {httpGet: {port: 8222, path: /healthz}, periodSeconds: 3, timeoutSeconds: 3}
        volumeMounts: [{name: data, mountPath: /data}, {name: conf, mountPath: /conf}]
      volumes: [{name: conf, configMap: {name: nats}}]
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
