# Kubernetes' service level objectives, which are the defaults.
apiVersion: chaos.raykube.dev/v1alpha1
kind: StressProfile
metadata: {name: kubernetes}
