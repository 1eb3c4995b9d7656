# Three Redis servers, each with a Sentinel. redis-0 starts as the primary.
apiVersion: v1
kind: Namespace
metadata: {name: redis}
---
apiVersion: v1
kind: Service
metadata: {name: redis, namespace: redis}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: redis}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis, namespace: redis}
spec:
  replicas: 3
  serviceName: redis
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      terminationGracePeriodSeconds: 2
      initContainers:
      - name: configure   # Redis and Sentinel record later changes of role in these files.
        image: redis:7-alpine
        volumeMounts: [{name: data, mountPath: /data}]
        command: [sh, -ec]
        args:
        - |
          [ ! -e sentinel.conf ] || exit 0
          cat >redis.conf <<END
          appendonly yes
          appendfsync always
          repl-diskless-sync-delay 0
          replica-announce-ip $HOSTNAME.redis
          END
          [ $HOSTNAME = redis-0 ] || echo replicaof redis-0.redis 6379 >>redis.conf
          cat >sentinel.conf <<END
          sentinel resolve-hostnames yes
          sentinel announce-hostnames yes
          sentinel monitor main redis-0.redis 6379 2
          sentinel down-after-milliseconds main 2000
          sentinel failover-timeout main 3000
          END
      containers:
      - name: redis
        image: redis:7-alpine
        args: [redis-server, /data/redis.conf]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe:   # A primary with a replica, or a replica that is in sync.
          exec: {command: [sh, -c, "redis-cli info replication | grep -Eq 'state=online|link_status:up'"]}
          periodSeconds: 3
          timeoutSeconds: 3
      - name: sentinel
        image: redis:7-alpine
        args: [redis-server, /data/sentinel.conf, --sentinel]
        volumeMounts: [{name: data, mountPath: /data}]
        startupProbe:   # A failover is possible only after the replicas have been discovered.
          exec: {command: [sh, -c, "redis-cli -p 26379 info sentinel | grep -q 'slaves=[2-9],sentinels=[3-9]'"]}
          periodSeconds: 2
          timeoutSeconds: 3
          failureThreshold: 150
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 256Mi}}}}
