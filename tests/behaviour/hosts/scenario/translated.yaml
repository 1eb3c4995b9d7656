apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: headless}
spec: {clusterIP: None, selector: {app: web}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  nodeName: node-1
  hostname: web
  subdomain: headless
  containers:
  - name: nginx
    image: nginx:stable
    ports: [{containerPort: 80, hostPort: 81}]
    readinessProbe: {httpGet: {port: 80}, periodSeconds: 1, timeoutSeconds: 30}
---
apiVersion: v1
kind: Pod
metadata: {name: client, labels: {app: client}}
spec:
  nodeName: node-0
  containers:
  - name: client
    image: redis:7-alpine
    volumeMounts: [{name: kubectl, mountPath: /kubectl}]
  volumes: [{name: kubectl, hostPath: {path: KUBECTL}}]
