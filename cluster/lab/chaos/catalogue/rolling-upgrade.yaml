apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: rolling-upgrade}
spec:
  description: All components restart in turn, as in `raykube upgrade`.
  load: {pods: 4}
  faults:
  - action: Restart
    target: {kind: store, percent: 100}
    after: 5s
  - action: Restart
    target: {kind: api-server, percent: 100}
    after: 20s
  - action: Restart
    target: {kind: controller-manager, percent: 100}
    after: 30s
  - action: Restart
    target: {kind: scheduler, percent: 100}
    after: 40s
  - action: Restart
    target: {kind: node, percent: 100}
    after: 45s
