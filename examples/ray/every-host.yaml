apiVersion: apps/v1
kind: DaemonSet
metadata: {name: greeter}
spec:
  selector: {matchLabels: {app: greeter}}
  template:
    metadata: {labels: {app: greeter}}
    spec:
      containers:
      - {name: server, image: "hello:1", command: [busybox, httpd, -f, -h, /www]}
