# Fails: the old primary acknowledges writes during the partition, and discards them afterwards.
# Control: passes with `wait: 1`, with which a replica must confirm each write.
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: redis-split-brain}
spec:
  description: Redis keeps acknowledged writes when its primary is cut off from the other servers.
  duration: 20s
  load: {clients: 0}
  workloads:
  - name: writes
    kind: set
    namespace: redis
    client: {driver: redis, options: {sentinel: main, wait: 0}}
    endpoints: [redis-0, redis-1, redis-2]
  faults:
  - action: Partition
    target:
      pods:
        namespace: redis
        selector: app=redis
        where: {exec: [redis-cli, info, replication], contains: "connected_slaves:2", timeout: 10s}
    to: {pods: {namespace: redis, selector: app=redis}}
    after: 2s
    for: 18s
