apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: hello}
spec:
  minAvailable: 2
  selector: {matchLabels: {app: hello}}
