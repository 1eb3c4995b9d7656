# raykube stress --profile profile.yaml
apiVersion: chaos.raykube.dev/v1alpha1
kind: StressProfile
spec:
  objects:
  - {name: definition, template: widget-definition.yaml, churnPerSecond: 0}
  - name: widgets
    count: 500
    churnPerSecond: 5
    p99: {list: 2s}
    template: |
      apiVersion: stress.example.com/v1
      kind: Widget
      spec: {size: {{ mod .Replica 10 }}, payload: "{{ randAlpha 1000 }}"}
  - {name: web, template: deployment.yaml, count: 20, churnPerSecond: 0.5, inputVars: {pods: 2}}
