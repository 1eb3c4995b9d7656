# For a cluster under faults: requests may wait for an election, and pods for a new scheduler.
apiVersion: chaos.raykube.dev/v1alpha1
kind: StressProfile
metadata: {name: faults}
spec:
  p99: {create: 10s, delete: 10s, patch: 10s, get: 10s, podStart: 30s}
  failedRequestsPercent: 1
