# Three Redis servers, each with a Sentinel. redis-0 starts as the primary. Each pod has a Service, whose address
# survives the replacement of the pod.
apiVersion: v1
kind: Namespace
metadata: {name: redis}
---
apiVersion: v1
kind: Service
metadata: {name: redis-0, namespace: redis}
spec:
  selector: {statefulset.kubernetes.io/pod-name: redis-0}
  ports: [{name: redis, port: 6379}, {name: sentinel, port: 26379}]
  publishNotReadyAddresses: true
---
apiVersion: v1
kind: Service
metadata: {name: redis-1, namespace: redis}
spec:
  selector: {statefulset.kubernetes.io/pod-name: redis-1}
  ports: [{name: redis, port: 6379}, {name: sentinel, port: 26379}]
  publishNotReadyAddresses: true
---
apiVersion: v1
kind: Service
metadata: {name: redis-2, namespace: redis}
spec:
  selector: {statefulset.kubernetes.io/pod-name: redis-2}
  ports: [{name: redis, port: 6379}, {name: sentinel, port: 26379}]
  publishNotReadyAddresses: true
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis, namespace: redis}
spec:
  replicas: 3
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
          own=$(env | sed -n "s/^REDIS_${HOSTNAME##*-}_SERVICE_HOST=//p")
          cat >redis.conf <<END
          appendonly yes
          appendfsync always
          repl-diskless-sync-delay 0
          replica-announce-ip $own
          END
          [ $HOSTNAME = redis-0 ] || echo replicaof $REDIS_0_SERVICE_HOST 6379 >>redis.conf
          cat >sentinel.conf <<END
          sentinel announce-ip $own
          sentinel monitor main $REDIS_0_SERVICE_HOST 6379 2
          sentinel down-after-milliseconds main 3000
          sentinel failover-timeout main 4000
          END
      containers:
      - name: redis
        image: redis:7-alpine
        resources: {requests: {cpu: 100m}}
        args: [redis-server, /data/redis.conf]
        volumeMounts: [{name: data, mountPath: /data}]
      - name: sentinel
        image: redis:7-alpine
        resources: {requests: {cpu: 100m}}
        args: [redis-server, /data/sentinel.conf, --sentinel]
        volumeMounts: [{name: data, mountPath: /data}]
        startupProbe:   # A failover is possible only after the replicas have been discovered.
          exec: {command: [sh, -c, "redis-cli -p 26379 info sentinel | grep -q 'slaves=[2-9],sentinels=[3-9]'"]}
          periodSeconds: 4
          timeoutSeconds: 10
          failureThreshold: 150
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 256Mi}}}}
