# Fails: the lease of a paused holder expires, and another client acquires the lock.
# Control: passes with `ttl: 20`, which outlasts these pauses, but not every pause.
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: etcd-lock}
spec:
  description: A lock in etcd has one holder at a time, even if the holder is paused.
  duration: 28s
  load: {clients: 0}
  workloads:
  - name: lock
    kind: lock
    namespace: etcd
    client: {driver: etcd, options: {ttl: 3}}
    endpoints: [etcd-0.etcd, etcd-1.etcd]
    clients: 2
    pods: 2
    hold: 1s
    timeout: 10s
  faults:   # The pauses overlap and repeat, so that one of them is likely to hit a holder.
  - {action: Pause, target: {pods: {namespace: etcd, names: [lock-client-0]}}, after: 3s, for: 6s, every: 13s}
  - {action: Pause, target: {pods: {namespace: etcd, names: [lock-client-1]}}, after: 8s, for: 6s, every: 13s}
