# Fails: etcd's own metrics show the delay on its write-ahead log, which was open before the fault.
# Control: passes with `delay: 1ms`.
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: etcd-slow-fsync}
spec:
  description: etcd's WAL fsync takes less than 0.5 s on average.
  duration: 21s
  load: {clients: 0}
  workloads:
  - {name: writes, kind: set, namespace: etcd, client: {driver: etcd}, endpoints: [etcd-0.etcd]}
  checks:
  - name: WAL fsync
    command: [python3, etcd_fsync.py, $(etcd-0.etcd.etcd.svc), "0.5"]
    timeout: 20s
  faults:
  - action: IO
    target: {pods: {namespace: etcd, names: [etcd-0]}}
    io: {volumePath: /data, path: /data/etcd/member/wal/*, methods: [fsync], delay: 700ms}
    after: 1s
    for: 20s  # A probe takes up to 5 s on a busy host, and several must fall within the fault.
