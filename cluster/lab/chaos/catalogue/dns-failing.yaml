apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: dns-failing}
spec:
  description: Pods cannot resolve Service names for 20 s.
  load: {pods: 4}
  faults:
  - action: DNS
    target: {kind: node, percent: 100}
    after: 5s
    for: 20s
    dns:
      effect: SERVFAIL
      names: ["*.svc.cluster.local"]
