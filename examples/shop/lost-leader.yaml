apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: lost-leader}
spec:
  duration: 10s
  checks:
  - name: front page
    http: {url: "http://web.shop.svc/", contains: Welcome}
    longestOutage: 3s
  - {name: recommendations, http: {url: "http://web.shop.svc/", contains: green tea}, atEnd: true}
  faults:
  - action: Kill
    target: {kind: store, leader: true}
    after: 2s
    for: 5s
