metadata:
  annotations:
    example.com/round: "{{ .Iteration }}"
