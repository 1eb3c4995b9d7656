apiVersion: apps/v1
kind: Deployment
metadata: {name: hello}
spec:
  replicas: 3
  selector: {matchLabels: {app: hello}}
  template:
    metadata: {labels: {app: hello}}
    spec:
      containers:
      - name: server
        image: hello:1
        command: [busybox, httpd, -f, -p, "8080", -h, /www]
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1}
      terminationGracePeriodSeconds: 2
      tolerations:  # Leave a lost node at once, and not after five minutes.
      - {key: node.kubernetes.io/unreachable, effect: NoExecute, tolerationSeconds: 0}
---
apiVersion: v1
kind: Service
metadata: {name: hello}
spec:
  type: NodePort
  selector: {app: hello}
  ports: [{port: 8080, nodePort: 30088}]
