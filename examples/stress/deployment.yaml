apiVersion: apps/v1
kind: Deployment
metadata:
  name: web-{{ .Replica }}
spec:
  replicas: {{ .pods }}
  selector:
    matchLabels:
      app: web-{{ .Replica }}
  template:
    metadata:
      labels:
        app: web-{{ .Replica }}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - {name: web, image: nginx}
