# What the profile of a stress test may say. `raykube stress --profile` checks files by this schema.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: stressprofiles.chaos.raykube.dev
spec:
  group: chaos.raykube.dev
  scope: Cluster
  names: {plural: stressprofiles, kind: StressProfile}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            description: The defaults are Kubernetes' service level objectives.
            type: object
            default: {}
            properties:
              p99:
                description: Limits for the 99th percentiles of requests, by verb, and of starts of pods.
                type: object
                default: {}
                properties:
                  create: {type: string, format: duration, default: 1s}
                  delete: {type: string, format: duration, default: 1s}
                  get: {type: string, format: duration, default: 1s}
                  list: {type: string, format: duration, default: 30s}
                  podStart: {type: string, format: duration, default: 5s}
              failedRequestsPercent: {type: number, minimum: 0, maximum: 100, default: 0}
