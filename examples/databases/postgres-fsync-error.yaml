# Fails: PostgreSQL panics, because it cannot know what a failed fsync has written. No commit is lost.
# Control: passes with `delay: 10ms` instead of the errno.
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: postgres-fsync-error}
spec:
  description: PostgreSQL keeps serving when fsync fails.
  duration: 5s
  load: {clients: 0}
  workloads:
  - name: commits
    kind: set
    namespace: postgres
    client: {driver: postgres, options: {password: example}}
    endpoints: [postgres]
    clients: 1
    timeout: 10s
    successPercent: 100
  faults:
  - action: IO
    target: {pods: {namespace: postgres, selector: app=postgres}}
    io: {volumePath: /var/lib/postgresql/data, methods: [fsync], errno: 5}
    after: 2s
    for: 2s
