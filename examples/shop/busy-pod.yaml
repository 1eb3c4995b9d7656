apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: busy-pod}
spec:
  duration: 10s
  load: {clients: 0}
  checks:
  - name: front page
    http: {url: "http://web.shop.svc/", contains: Welcome}
    longestOutage: 3s
  faults:
  - action: CPU
    target: {pods: {namespace: shop, selector: app=web}}
    processes: 2
    loadPercent: 50
    after: 2s
    for: 5s
