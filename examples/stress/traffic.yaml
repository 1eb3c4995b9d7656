apiVersion: chaos.raykube.dev/v1alpha1
kind: StressProfile
spec:
  traffic:
  - name: web
    http: {url: "http://web.shop.svc/", contains: Welcome}
    requestsPerSecond: 20
    p99: 500ms
    failedRequestsPercent: 0.1
