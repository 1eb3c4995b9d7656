apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: shop-stays-open}
spec:
  description: The shop serves its page while a web pod is replaced and recommendations are unreachable.
  duration: 22s
  load: {clients: 0}
  checks:
  - name: front page
    http: {url: "http://web.shop.svc/", contains: Welcome}
    every: 250ms
    timeout: 2s
    longestOutage: 1s
  faults:
  - action: DeletePod
    target: {pods: {namespace: shop, selector: app=web}}
    after: 2s
  - action: Partition
    target: {pods: {namespace: shop, selector: app=recommendations}}
    after: 12s
    for: 8s
