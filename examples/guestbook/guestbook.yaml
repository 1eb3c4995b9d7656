# A guestbook in two tiers, with nothing but the machine's own python3: the image
# raykube.dev/host-files stands for the machine's system, and no registry is asked.
# Pods share the machine's loopback network, so each process binds to its pod's own address.
# Volumes are at their mountPath where the node could give the container a file system of its own;
# elsewhere they are below $RAYKUBE_MOUNTS, which is unset otherwise.
apiVersion: v1
kind: ConfigMap
metadata:
  name: guestbook-code
  labels: { app: guestbook }
data:
  backend.py: |
    """Keeps the entries; writing takes the token from the Secret."""
    import http.server, json, os, signal, socket

    MOUNTS = os.environ.get("RAYKUBE_MOUNTS", "")
    TOKEN = open(MOUNTS + "/etc/guestbook/token").read().strip()
    ENTRIES = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def answer(self, code, body):
            data = json.dumps(body).encode()
            self.send_response(code)
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        def do_GET(self):
            self.answer(200, {"entries": ENTRIES, "pod": os.environ["POD_NAME"]})

        def do_POST(self):
            if self.headers.get("Authorization") != f"Bearer {TOKEN}":
                return self.answer(401, {"error": "wrong token"})
            body = self.rfile.read(int(self.headers["Content-Length"]))
            ENTRIES.append(json.loads(body)["entry"])
            self.answer(201, {"entries": ENTRIES})

        def log_message(self, form, *args):
            print(self.command, self.path, *args[1:], flush=True)

    print("backend listens on", os.environ["POD_IP"], flush=True)
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # PID 1 has no default handler.
    socket.getfqdn = str  # The server would wait for a reverse DNS lookup before it listens.
    http.server.ThreadingHTTPServer((os.environ["POD_IP"], 8081), Handler).serve_forever()
  frontend.py: |
    """Shows the page; asks the back end through its Service."""
    import html, http.server, json, os, signal, socket, urllib.parse, urllib.request

    BACKEND = os.environ["BACKEND_URL"]
    TOKEN = os.environ["GUESTBOOK_TOKEN"]

    def ask(entry=None):
        body = json.dumps({"entry": entry}).encode() if entry else None
        request = urllib.request.Request(BACKEND, body, {"Authorization": f"Bearer {TOKEN}"})
        return json.load(urllib.request.urlopen(request, timeout=5))

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if self.path == "/healthz":
                return self.answer(200, "ok")
            try:
                state = ask()
            except OSError as error:
                return self.answer(502, f"the back end does not answer: {error}")
            items = "".join(f"<li>{html.escape(entry)}</li>" for entry in state["entries"])
            self.answer(200, f"""<html><head><title>{os.environ['TITLE']}</title>
    <style>body {{ font: 1rem/1.6 sans-serif; max-width: 32rem; margin: 3rem auto }}
    input, button {{ font: inherit }} p {{ color: #555; white-space: pre-line }}</style></head>
    <body><h1>{os.environ['TITLE']}</h1><ul>{items}</ul>
    <form method="post"><input name="entry" placeholder="Your message" required> <button>Sign</button></form>
    <p>front end {os.environ['POD_NAME']} on {os.environ['NODE_NAME']},
    back end {state['pod']}</p></body></html>
    """)

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            form = urllib.parse.parse_qs(body.decode())
            ask(form.get("entry", [""])[0])
            self.send_response(303)
            self.send_header("Location", "/")
            self.send_header("Content-Length", "0")
            self.end_headers()

        def answer(self, code, text):
            data = text.encode()
            self.send_response(code)
            self.send_header("Content-Type", "text/html; charset=utf-8")
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        def log_message(self, form, *args):
            if self.path != "/healthz":
                print(self.command, self.path, *args[1:], flush=True)

    print("front end listens on", os.environ["POD_IP"], flush=True)
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # PID 1 has no default handler.
    socket.getfqdn = str  # The server would wait for a reverse DNS lookup before it listens.
    http.server.ThreadingHTTPServer((os.environ["POD_IP"], 8080), Handler).serve_forever()
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: guestbook-settings
  labels: { app: guestbook }
data:
  title: Guestbook on raykube
---
apiVersion: v1
kind: Secret
metadata:
  name: guestbook-token
  labels: { app: guestbook }
stringData:
  token: let-me-write
---
apiVersion: v1
kind: Service
metadata:
  name: guestbook-backend
  labels: { app: guestbook, tier: backend }
spec:
  selector: { app: guestbook, tier: backend }
  ports:
    - port: 8081
---
apiVersion: v1
kind: Service
metadata:
  name: guestbook
  labels: { app: guestbook, tier: frontend }
spec:
  selector: { app: guestbook, tier: frontend }
  ports:
    - port: 8080
      targetPort: http
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: guestbook-backend
  labels: { app: guestbook, tier: backend }
spec:
  replicas: 1
  selector:
    matchLabels: { app: guestbook, tier: backend }
  template:
    metadata:
      labels: { app: guestbook, tier: backend }
    spec:
      terminationGracePeriodSeconds: 2
      containers:
        - name: backend
          image: raykube.dev/host-files
          command: [sh, -c, 'exec python3 "$RAYKUBE_MOUNTS/app/backend.py"']
          env:
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
          ports:
            - { name: http, containerPort: 8081 }
          readinessProbe:
            httpGet: { path: /, port: http }
            periodSeconds: 1
          resources:
            requests: { cpu: 50m, memory: 32Mi }
          volumeMounts:
            - { name: code, mountPath: /app }
            - { name: token, mountPath: /etc/guestbook }
      volumes:
        - name: code
          configMap: { name: guestbook-code }
        - name: token
          secret: { secretName: guestbook-token }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: guestbook
  labels: { app: guestbook, tier: frontend }
spec:
  replicas: 3
  selector:
    matchLabels: { app: guestbook, tier: frontend }
  template:
    metadata:
      labels: { app: guestbook, tier: frontend }
    spec:
      terminationGracePeriodSeconds: 2
      containers:
        - name: frontend
          image: raykube.dev/host-files
          command: [sh, -c, 'exec python3 "$RAYKUBE_MOUNTS/app/frontend.py"']
          env:
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: TITLE
              valueFrom: { configMapKeyRef: { name: guestbook-settings, key: title } }
            - name: GUESTBOOK_TOKEN
              valueFrom: { secretKeyRef: { name: guestbook-token, key: token } }
            - name: BACKEND_URL
              value: http://$(GUESTBOOK_BACKEND_SERVICE_HOST):$(GUESTBOOK_BACKEND_SERVICE_PORT)/
          ports:
            - { name: http, containerPort: 8080 }
          readinessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 1
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 5
          resources:
            requests: { cpu: 50m, memory: 32Mi }
          volumeMounts:
            - { name: code, mountPath: /app }
      volumes:
        - name: code
          configMap: { name: guestbook-code }
