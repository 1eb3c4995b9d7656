apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-server-links-slow}
spec:
  description: An API server's connections to the store are delayed by 50 ms in each direction.
  faults:
  - action: Network
    target: {kind: api-server}
    after: 5s
    for: 20s
    oneWay: true
    network: {delay: 50ms}
