apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-server-paused}
spec:
  description: An API server is repeatedly paused for 8 s, so that clients fail over to another.
  # A pause holds one request of each client, and only some writes would show a repetition.
  load: {clients: 48}
  faults:
  - action: Pause
    target: {kind: api-server}
    after: 5s
    every: 20s
    for: 8s
