# Fails: the damaged server drops messages, and does not fetch them from the other two.
# Control: passes with the action KillContainer, and without `corrupt`.
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: nats-corruption}
spec:
  duration: 11s
  load: {clients: 0}
  objectives: {recovery: 1m}
  workloads:
  - name: messages
    kind: set
    namespace: nats
    client: {python: "jetstream.py:Stream"}
    endpoints: [nats-0.nats, nats-1.nats, nats-2.nats]
    operationsPerSecond: 8
  faults:
  - target: {pods: {namespace: nats, names: [nats-1]}}
    after: 10s
    action: Corrupt
    corrupt: {volumePath: /data, path: "/data/**/streams/**/1.blk", files: 100}
