apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: slow-network}
spec:
  duration: 10s
  load: {clients: 0}
  checks:
  - name: front page
    http: {url: "http://web.shop.svc/", contains: Welcome}
    latency: {p50: 300ms}
  faults:
  - action: Network
    target: {pods: {namespace: shop, selector: app=recommendations}}
    network: {delay: 200ms, jitter: 10ms}
    after: 1s
    for: 20s
