apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-requests-refused}
spec:
  description: Half of the controllers' requests fail with 503 for 20 s.
  load: {pods: 4}
  faults:
  - action: API
    target: {kind: api-server, percent: 100}
    after: 5s
    for: 20s
    api:
      effect: Error
      requests: {user: "system:serviceaccount:kube-system:*"}
      percent: 50
      code: 503
      retryAfterSeconds: 1
