apiVersion: v1
kind: Pod
metadata: {name: as-root}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: hello:1
    command: [busybox, sh, -ec]
    args:
    - |
      echo "user $(busybox id -u)"
      busybox httpd -p 80 -h /www
      busybox wget -qO- 127.0.0.1:80
