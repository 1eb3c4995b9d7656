# Three etcd members, whose volumes are prepared for disk faults.
apiVersion: v1
kind: Namespace
metadata: {name: etcd}
---
apiVersion: v1
kind: Service
metadata: {name: etcd, namespace: etcd}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: etcd}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd, namespace: etcd}
spec:
  replicas: 3
  serviceName: etcd
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  template:
    metadata:
      labels: {app: etcd}
      annotations: {chaos.raykube.dev/prepare-volumes: data}
    spec:
      terminationGracePeriodSeconds: 3
      containers:
      - name: etcd
        image: quay.io/coreos/etcd:v3.4.23
        resources: {requests: {cpu: 100m}}
        env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
        command:
        - /usr/local/bin/etcd
        - --name=$(POD)
        - --data-dir=/data/etcd
        - --pre-vote
        - --listen-client-urls=http://0.0.0.0:2379
        - --listen-peer-urls=http://0.0.0.0:2380
        - --advertise-client-urls=http://$(POD).etcd:2379
        - --initial-advertise-peer-urls=http://$(POD).etcd:2380
        - --initial-cluster=etcd-0=http://etcd-0.etcd:2380,etcd-1=http://etcd-1.etcd:2380,etcd-2=http://etcd-2.etcd:2380
        readinessProbe: {httpGet: {port: 2379, path: /health}, periodSeconds: 4, timeoutSeconds: 4}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
