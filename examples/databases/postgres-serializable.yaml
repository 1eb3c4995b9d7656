# Fails with G2-item on postgres12.yaml: SERIALIZABLE has a bug in PostgreSQL 12.3.
# Control: passes after `kubectl -n postgres12 set image statefulset/postgres postgres=postgres:15`.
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
    namespace: postgres12
    client: {driver: postgres, options: {password: example, isolation: serializable}}
    endpoints: [postgres]
    clients: 10
    operationsPerSecond: 2000
    timeout: 10s
  faults: []
