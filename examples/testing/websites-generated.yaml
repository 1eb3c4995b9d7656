apiVersion: testing.raykube.dev/v1alpha1
kind: OperatorTest
metadata: {name: websites}
spec:
  operator:
    command: [kopf, run, --all-namespaces, websites.py]
  install: [websites.yaml]
  example: |
    apiVersion: example.com/v1
    kind: Website
    metadata: {name: shop}
    spec:
      text: Welcome
      pages: {about.html: About us}
