apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-answers-slow}
spec:
  description: Every response to the scheduler is delayed by half a second.
  load: {pods: 4}
  objectives: {longestPodStart: 20s}
  faults:
  - action: API
    target: {kind: api-server, percent: 100}
    after: 5s
    for: 30s
    api:
      effect: Delay
      requests: {user: "system:kube-scheduler"}
      delay: 500ms
