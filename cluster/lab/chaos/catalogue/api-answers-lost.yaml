apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-answers-lost}
spec:
  description: One in ten writes succeeds, but its response is dropped.
  faults:
  - action: API
    target: {kind: api-server, percent: 100}
    after: 5s
    for: 30s
    api:
      effect: LostAnswer
      requests: {userAgent: raykube-chaos, verbs: [create, update, patch, delete]}
      percent: 10
