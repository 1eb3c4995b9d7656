# A page that browsers open by its name, over TLS. The Ingress needs HAProxy on the nodes' machines
# (apt install haproxy) and a certificate, here one of its own:
#
#   openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj /CN=web.example \
#     -addext subjectAltName=DNS:web.example -keyout key.pem -out certificate.pem
#   kubectl create secret tls web --cert=certificate.pem --key=key.pem
#   kubectl apply -f examples/web/web.yaml
#   kubectl get ingress web                       # its ADDRESS
#   curl --cacert certificate.pem --resolve web.example:443:ADDRESS https://web.example/
#
# For a browser add "ADDRESS web.example" to /etc/hosts, then open https://web.example/.
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  selector: { app: web }
  ports:
    - { name: http, port: 80, targetPort: http }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 2
  selector:
    matchLabels: { app: web }
  template:
    metadata:
      labels: { app: web }
    spec:
      terminationGracePeriodSeconds: 2
      containers:
        - name: web
          image: raykube.dev/host-files # the machine's own python3
          command: [sh, -c, 'exec python3 "$RAYKUBE_MOUNTS/app/web.py"']
          env:
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
          ports:
            - { name: http, containerPort: 8080 }
          readinessProbe:
            httpGet: { path: /, port: http }
            periodSeconds: 1
          resources:
            requests: { cpu: 50m, memory: 32Mi }
          volumeMounts:
            - { name: code, mountPath: /app }
      volumes:
        - name: code
          configMap: { name: web }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: web
data:
  web.py: |
    import html, http.server, os, signal, string

    PAGE = string.Template("""<!doctype html>
    <html lang="en"><head><meta charset="utf-8"><title>$host</title><style>
    body { font: 18px/1.6 system-ui, sans-serif; max-width: 34em; margin: 15vh auto; color: #223 }
    h1 { font-size: 2.4em; margin: 0 } dt { color: #778 } dd { margin: 0 0 .6em; font-weight: 600 }
    </style></head><body><h1>Hello from $host</h1>
    <dl><dt>opened by</dt><dd>$scheme</dd><dt>answered by</dt><dd>$pod</dd></dl></body></html>""")

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            host = html.escape(self.headers.get("X-Forwarded-Host", "the pod itself"))
            scheme = html.escape(self.headers.get("X-Forwarded-Proto", "http"))
            body = PAGE.substitute(host=host, scheme=scheme, pod=os.environ["POD_NAME"]).encode()
            self.send_response(200)
            self.send_header("Content-Type", "text/html; charset=utf-8")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # PID 1 has no default handler.
    http.server.ThreadingHTTPServer((os.environ["POD_IP"], 8080), Handler).serve_forever()
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: web
spec:
  tls:
    - hosts: [web.example]
      secretName: web
  rules:
    - host: web.example
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: { service: { name: web, port: { name: http } } }
