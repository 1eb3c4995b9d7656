apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-state-old}
spec:
  description: Two successive scheduler leaders start from the same stale state.
  load: {pods: 4}
  faults:
  - action: Kill
    target: {kind: scheduler, leader: true}
    after: 5s
    for: 6s
  - action: API
    target: {kind: api-server, percent: 100}
    after: 8s
    for: 18s
    api:
      effect: OldState
      requests: {user: "system:kube-scheduler"}
  - action: Kill
    target: {kind: scheduler, leader: true}
    after: 14s
    for: 8s
