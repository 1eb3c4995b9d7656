# raykube stress --config jobs.yaml
global:
  measurements:
  - name: podLatency
    thresholds:
    - {conditionType: Ready, metric: P99, threshold: 5s}
jobs:
- name: deploy
  namespace: shop
  jobIterations: 10
  qps: 20
  burst: 20
  churnConfig: {mode: objects, cycles: 1, percent: 20}
  objects:
  - {objectTemplate: deployment.yaml, inputVars: {pods: 2}}
- name: annotate
  jobType: patch
  objects:
  - &deployments
    apiVersion: apps/v1
    kind: Deployment
    labelSelector: {kube-burner.io/job: deploy}
    objectTemplate: annotate.yaml
    patchType: application/merge-patch+json
- {name: read, jobType: read, objects: [*deployments]}
- {name: remove, jobType: delete, objects: [*deployments]}
