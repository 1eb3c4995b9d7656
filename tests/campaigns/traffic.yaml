# Each pod says its own name and the address that it sees of its client.
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data:
  server.py: |
    import asyncio, signal, socket
    name = socket.gethostname()
    async def answer(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        line = f"{name} {writer.get_extra_info('peername')[0]}"
        writer.write(f"HTTP/1.0 200 OK\r\n\r\n{line}".encode())
        await writer.drain()
        writer.close()
    async def main():
        await asyncio.start_server(answer, port=8080, backlog=1024)
        ended = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, ended.set)
        await ended.wait()
        await asyncio.sleep(1)  # what has begun is finished
    asyncio.run(main())
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: LoadBalancer
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080, nodePort: 30877}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app: web}}
      containers:
      - name: web
        image: host
        command: [python3, /code/server.py]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
        lifecycle: {preStop: {sleep: {seconds: 2}}}  # until no proxy sends anything more
        volumeMounts: [{name: code, mountPath: /code}]
      volumes: [{name: code, configMap: {name: web}}]
