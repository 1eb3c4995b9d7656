apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-credentials-refused}
spec:
  description: The controllers' requests are rejected for 15 s, as if their credentials had expired.
  load: {pods: 4}
  faults:
  - action: API
    target: {kind: api-server, percent: 100}
    after: 5s
    for: 15s
    api:
      effect: Error
      requests: {user: "system:serviceaccount:kube-system:*"}
      code: 401
