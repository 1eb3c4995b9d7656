apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: dns-silent}
spec:
  description: Half of the pods' DNS queries get no response for 20 s.
  load: {pods: 4}
  faults:
  - action: DNS
    target: {kind: node, percent: 100}
    after: 5s
    for: 20s
    dns:
      effect: NoAnswer
      percent: 50
