# How many Greetings per second can the kopf operator of ../testing handle? Needs `raykube install-extras examples`.
# kubectl apply -f ../testing/greetings.yaml
# raykube stress --profile operator.yaml --find-limit --duration 20s --report operator.html
apiVersion: chaos.raykube.dev/v1alpha1
kind: StressProfile
spec:
  operator:
    command: [kopf, run, --standalone, --all-namespaces, ../testing/greeter.py]
  objects:
  - name: greetings
    count: 100
    churnPerSecond: 10
    ready: object.status.answer == 'Hello'
    p99: {ready: 2s}
    template: |
      apiVersion: example.com/v1
      kind: Greeting
      spec: {number: {{ .Replica }}}
