# The page of web.yaml by the Gateway API, at http://gateway.example/. Its kinds have to be installed
# first: see docs/reference/ingress.md.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: raykube
spec:
  controllerName: raykube.dev/gateway
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: web
spec:
  gatewayClassName: raykube
  listeners:
    - { name: http, port: 80, protocol: HTTP }
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: web
spec:
  parentRefs:
    - name: web
  hostnames: [gateway.example]
  rules:
    - backendRefs:
        - { name: web, port: 80 }
