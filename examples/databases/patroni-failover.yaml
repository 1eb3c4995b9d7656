# Fails: the promoted replica lacks the commits that the primary had not sent yet.
# Control: passes if patroni.yaml is deployed with `synchronous_mode: true`.
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: patroni-failover}
spec:
  description: Patroni keeps commits when its primary fails while replication lags.
  duration: 40s
  load: {clients: 0}
  workloads:
  - name: commits
    kind: set
    namespace: patroni
    client: {driver: postgres, options: {password: example}}
    endpoints: [primary]
    clients: 3
  faults:
  - action: Partition
    target: {pods: {namespace: patroni, selector: role=replica}}
    to: {pods: {namespace: patroni, selector: app=patroni}}
    after: 4s
    for: 32s
  - {action: FailPod, target: {pods: {namespace: patroni, selector: role=master}}, after: 9s, for: 30s}
