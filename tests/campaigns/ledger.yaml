# Keeps every line that it is sent on a volume before it answers; GET gives them all.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: ledger }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 16Mi } } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: ledger }
spec:
  selector: { matchLabels: { app: ledger } }
  strategy: { type: Recreate }
  template:
    metadata: { labels: { app: ledger } }
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: ledger
          image: raykube.dev/host-files
          env: [{ name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }]
          readinessProbe: { tcpSocket: { port: 8080 }, periodSeconds: 1 }
          volumeMounts: [{ name: ledger, mountPath: /ledger }]
          command:
            - python3
            - -c
            - |
              import http.server, os, signal
              PATH = os.environ.get("RAYKUBE_MOUNTS", "") + "/ledger/lines"
              class Handler(http.server.BaseHTTPRequestHandler):
                  def do_POST(self):
                      with open(PATH, "ab") as file:
                          file.write(self.rfile.read(int(self.headers["Content-Length"])) + b"\n")
                          file.flush()
                          os.fsync(file.fileno())
                      self.answer(b"")
                  def do_GET(self):
                      self.answer(open(PATH, "rb").read() if os.path.exists(PATH) else b"")
                  def answer(self, body):
                      self.send_response(200)
                      self.send_header("Content-Length", str(len(body)))
                      self.end_headers()
                      self.wfile.write(body)
              signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # PID 1 has no default handler.
              http.server.ThreadingHTTPServer((os.environ["POD_IP"], 8080), Handler).serve_forever()
      volumes: [{ name: ledger, persistentVolumeClaim: { claimName: ledger } }]
---
apiVersion: v1
kind: Service
metadata: { name: ledger }
spec: { selector: { app: ledger }, ports: [{ port: 8080 }] }
