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
                  patch: {type: string, format: duration, default: 1s}
                  get: {type: string, format: duration, default: 1s}
                  list: {type: string, format: duration, default: 30s}
                  podStart: {type: string, format: duration, default: 5s}
              failedRequestsPercent: {type: number, minimum: 0, maximum: 100, default: 0}
              objects:
                description: Sets of the user's objects, which are created in this order.
                type: array
                default: []
                maxItems: 100
                items:
                  type: object
                  required: [name, template]
                  properties:
                    name: {type: string, maxLength: 50, pattern: "^[a-z]([-a-z0-9]*[a-z0-9])?$"}
                    template:
                      description: A Go template of one object, or the path of a file that contains one.
                      type: string
                      minLength: 1
                    count: {type: integer, minimum: 1, maximum: 200000, default: 1}
                    churnPerSecond: {type: number, minimum: 0, maximum: 10000, default: 1}
                    inputVars: {type: object, default: {}, x-kubernetes-preserve-unknown-fields: true}
                    p99:
                      description: Limits that replace those of spec.p99 for this set.
                      type: object
                      default: {}
                      properties:
                        create: {type: string, format: duration}
                        delete: {type: string, format: duration}
                        get: {type: string, format: duration}
                        list: {type: string, format: duration}
                        podStart: {type: string, format: duration}
