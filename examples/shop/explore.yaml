apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: explore}
spec:
  duration: 12s
  load: {clients: 0}
  checks:
  - name: front page
    http: {url: "http://web.shop.svc/", contains: Welcome}
    longestOutage: 2s
  faults: []
