apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-events-skipped}
spec:
  description: The controllers miss 5 s of watch events and must list again.
  load: {pods: 4}
  faults:
  - action: API
    target: {kind: api-server, percent: 100}
    after: 5s
    every: 15s
    for: 5s
    api:
      effect: SkipEvents
      requests: {user: "system:kube-controller-manager"}
