# How many requests per second can the shop serve?
# kubectl apply -f ../shop/shop.yaml
# raykube stress --profile traffic.yaml --find-limit --duration 20s --report shop.html
apiVersion: chaos.raykube.dev/v1alpha1
kind: StressProfile
spec:
  traffic:
  - name: web
    http: {url: "http://web.shop.svc/", contains: Welcome}
    requestsPerSecond: 20
    p99: 500ms
    failedRequestsPercent: 0.1
