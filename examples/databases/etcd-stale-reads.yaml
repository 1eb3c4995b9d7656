# Fails: a member that is cut off serves serializable reads from its outdated state.
# Control: passes with `serializable: false`, which is etcd's default.
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: etcd-stale-reads}
spec:
  description: Reads from etcd are linearizable while a member is cut off.
  duration: 15s
  load: {clients: 0}
  workloads:
  - name: registers
    kind: register
    namespace: etcd
    client: {driver: etcd, options: {serializable: true}}
    endpoints: [etcd-0.etcd, etcd-1.etcd, etcd-2.etcd]
  faults:
  - action: Partition
    target: {pods: {namespace: etcd, selector: app=etcd}}
    to: {pods: {namespace: etcd, selector: app=etcd}}
    after: 4s
    for: 10s
