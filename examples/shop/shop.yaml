# A shop with two weaknesses, for docs/tutorials/first-experiment.md. The web server shows recommendations from
# a second service, and can show its page without them.
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: code, namespace: shop}
data:
  server.py: |
    import http.server, os, signal, urllib.request

    def recommendations():
        timeout = float(os.environ["TIMEOUT"]) if "TIMEOUT" in os.environ else None
        try:
            return urllib.request.urlopen("http://recommendations/", timeout=timeout).read()
        except OSError:
            return b"our bestsellers"

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            is_web = os.environ["ROLE"] == "web"
            body = b"Welcome! Try " + recommendations() if is_web else b"green tea"
            self.send_response(200)
            self.end_headers()
            self.wfile.write(body)

    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    http.server.ThreadingHTTPServer(("", 8080), Handler).serve_forever()
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: server
        image: raykube.dev/host-files
        command: [python3, /code/server.py]
        env: [{name: ROLE, value: web}]
        readinessProbe: {tcpSocket: {port: 8080}, initialDelaySeconds: 4, periodSeconds: 1}
        lifecycle: {preStop: {sleep: {seconds: 2}}}  # until the Service has dropped the pod
        volumeMounts: [{name: code, mountPath: /code}]
      volumes: [{name: code, configMap: {name: code}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: recommendations, namespace: shop}
spec:
  selector: {matchLabels: {app: recommendations}}
  template:
    metadata: {labels: {app: recommendations}}
    spec:
      containers:
      - name: server
        image: raykube.dev/host-files
        command: [python3, /code/server.py]
        env: [{name: ROLE, value: recommendations}]
        volumeMounts: [{name: code, mountPath: /code}]
      volumes: [{name: code, configMap: {name: code}}]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: recommendations, namespace: shop}
spec: {selector: {app: recommendations}, ports: [{port: 80, targetPort: 8080}]}
