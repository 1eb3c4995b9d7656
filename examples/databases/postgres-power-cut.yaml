# Fails after `kubectl -n postgres set env statefulset/postgres FSYNC=off`: commits are lost.
# Control: passes with FSYNC=on.
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: postgres-power-cut}
spec:
  description: PostgreSQL keeps its commits in a power cut.
  duration: 5s
  load: {clients: 0}
  workloads:
  - name: commits
    kind: set
    namespace: postgres
    client: {driver: postgres, options: {password: example}}
    endpoints: [postgres]
  faults:
  - {action: PowerOff, target: {pods: {namespace: postgres, selector: app=postgres}}, after: 4s, for: 1s}
