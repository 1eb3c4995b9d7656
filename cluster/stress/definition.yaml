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
                  ready: {type: string, format: duration, default: 5s}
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
                    name: {type: string, maxLength: 50, pattern: &name "^[a-z]([-a-z0-9]*[a-z0-9])?$"}
                    template:
                      description: A Go template of one object, or the path of a file that contains one.
                      type: string
                      minLength: 1
                    count: {type: integer, minimum: 1, maximum: 200000, default: 1}
                    churnPerSecond: {type: number, minimum: 0, maximum: 10000, default: 1}
                    ready:
                      description: A CEL expression of `object` that holds once the operator has reconciled it. "" turns the default off.
                      type: string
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
                        ready: {type: string, format: duration}
              operator:
                description: The operator whose CPU usage, memory and API requests are measured.
                type: object
                properties:
                  command: {type: array, minItems: 1, items: {type: string}}
                  environment: {type: object, default: {}, additionalProperties: {type: string}}
                  deployment:
                    type: object
                    required: [name]
                    properties:
                      name: {type: string, minLength: 1}
                      namespace: {type: string, default: default}
                x-kubernetes-validations:
                - rule: has(self.command) != has(self.deployment)
                  message: give either command or deployment
              traffic:
                description: Requests to the user's application, at a fixed arrival rate.
                type: array
                default: []
                maxItems: 10
                items:
                  type: object
                  required: [name, requestsPerSecond]
                  # `profile.py` adds http, kind, client, endpoints and keys from the schema of experiments.
                  properties:
                    name: {type: string, maxLength: 40, pattern: *name}
                    requestsPerSecond: {type: number, minimum: 0.1, maximum: 1000000}
                    p99: {type: string, format: duration, default: 1s}
                    failedRequestsPercent: {type: number, minimum: 0, maximum: 100}
                    timeout: {type: string, format: duration, default: 10s}
                    generators: {type: integer, minimum: 1, maximum: 200}
                    connections: {type: integer, minimum: 1, maximum: 2000}
                  x-kubernetes-validations:
                  - rule: has(self.http) != has(self.kind) && has(self.kind) == has(self.endpoints)
                    message: give either http, or kind and endpoints
                  - rule: "[has(self.http), has(self.client.driver), has(self.client.python), has(self.client.command)].filter(x, x).size() == 1"
                    message: give exactly one of http, client.driver, client.python and client.command
                  - rule: "duration('0s') < self.p99 && self.p99 < self.timeout && self.timeout <= duration('25s')"
                    message: p99 must be positive and below timeout, which is 10s by default and at most 25s
                  - rule: "!has(self.connections) || !has(self.endpoints) || self.connections >= self.endpoints.size()"
                    message: each endpoint needs a connection. Raise connections
