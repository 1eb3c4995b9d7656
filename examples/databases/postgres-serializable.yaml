# Fails with G2-item if postgres.yaml has the image postgres:12.3, whose SERIALIZABLE has a bug.
# Control: passes with postgres:15.
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: postgres-serializable}
spec:
  description: PostgreSQL's SERIALIZABLE transactions are serializable.
  duration: 1m
  load: {clients: 0}
  workloads:
  - name: transactions
    kind: list-append
    consistency: serializable
    namespace: postgres
    client: {driver: postgres, options: {password: example, isolation: serializable}}
    endpoints: [postgres]
    clients: 10
    operationsPerSecond: 2000
    timeout: 10s
  faults: []
