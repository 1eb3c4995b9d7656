apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: web-stays-up}
spec:
  duration: 3s
  load: {clients: 0}
  checks:
  - {name: page, http: {url: "http://web.default.svc/", contains: nginx}, timeout: 20s}
  faults:
  - {action: DeletePod, after: 1s, target: {pods: {namespace: default, selector: app=client}}}
