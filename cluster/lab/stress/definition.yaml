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
                  create: {type: string, format: duration, default: 1s, description: "For creating an object."}
                  delete: {type: string, format: duration, default: 1s, description: "For deleting an object."}
                  patch: {type: string, format: duration, default: 1s, description: "For updating an object."}
                  get: {type: string, format: duration, default: 1s, description: "For reading an object."}
                  list: {type: string, format: duration, default: 30s, description: "For listing a set."}
                  podStart: {type: string, format: duration, default: 5s, description: "From the creation of a pod until it is ready."}
                  ready: {type: string, format: duration, default: 5s, description: "From a write until the operator has reconciled the object."}
                  finalize: {type: string, format: duration, description: "How long a deleted object may wait for finalizers. The default is the limit for ready."}
              failedRequestsPercent: {type: number, minimum: 0, maximum: 100, default: 0, description: "The share of requests that may fail."}
              objects:
                description: Sets of the user's objects, which are created in this order.
                type: array
                default: []
                maxItems: 100
                items:
                  type: object
                  required: [name, template]
                  properties:
                    name: {type: string, maxLength: 50, pattern: &name "^[a-z]([-a-z0-9]*[a-z0-9])?$", description: "Names the objectives, and the objects if the template has no name."}
                    template:
                      description: "A Go template of one object, or its path from the profile. .Replica counts from 1."
                      type: string
                      minLength: 1
                    count: {type: integer, minimum: 1, maximum: 200000, default: 1, description: "The number of objects."}
                    churnPerSecond: {type: number, minimum: 0, maximum: 10000, default: 1, description: "How many of the oldest objects are replaced each second."}
                    update: {type: string, minLength: 1, description: "A template of a merge patch, or its path. .Update counts each object's updates from 1."}
                    updatesPerSecond: {type: number, minimum: 0.01, maximum: 10000, description: "How many objects get the update each second."}
                    ready:
                      description: "A CEL expression that holds for a reconciled `object`. The default tests the Ready condition and observedGeneration, if the CRD's status schema has them, and \"\" turns it off."
                      type: string
                    inputVars: {type: object, default: {}, x-kubernetes-preserve-unknown-fields: true, description: "The template's values."}
                    p99:
                      description: Limits that replace those of spec.p99 for this set.
                      type: object
                      default: {}
                      properties:
                        create: {type: string, format: duration, description: "For creating an object."}
                        delete: {type: string, format: duration, description: "For deleting an object."}
                        get: {type: string, format: duration, description: "For reading an object."}
                        list: {type: string, format: duration, description: "For listing a set."}
                        podStart: {type: string, format: duration, description: "From the creation of a pod until it is ready."}
                        ready: {type: string, format: duration, description: "From a write until the operator has reconciled the object."}
                        patch: {type: string, format: duration, description: "For updating an object."}
                        finalize: {type: string, format: duration, description: "From a deletion until the finalizers are removed."}
                  x-kubernetes-validations:
                  - rule: has(self.update) == has(self.updatesPerSecond)
                    message: give both update and updatesPerSecond
              operator:
                description: The operator whose CPU usage, memory and API requests are measured.
                type: object
                properties:
                  command: {type: array, minItems: 1, items: {type: string}, description: "Runs in the profile's directory with an administrator's KUBECONFIG, and is restarted if it exits. Its output is in logs/stress-operator.log in the cluster's directory."}
                  environment: {type: object, default: {}, additionalProperties: {type: string}, description: "Variables for the command."}
                  ignoreErrors: {type: array, default: [], items: {type: string, minLength: 1}, description: Errors that contain one of these texts are harmless.}
                  deployment:
                    description: "The operator's Deployment, whose service account's requests are counted."
                    type: object
                    required: [name]
                    properties:
                      name: {type: string, minLength: 1, description: "The Deployment's name."}
                      namespace: {type: string, default: default, description: "The Deployment's namespace."}
                x-kubernetes-validations:
                - rule: has(self.command) != has(self.deployment)
                  message: give either command or deployment
              traffic:
                description: "Requests to the application, at a fixed arrival rate. An entry also has either the http of an experiment's check, with variants and insecureSkipTLSVerify instead of followRedirects, or the kind, endpoints and keys of a workload. Both take a workload's client."
                type: array
                default: []
                maxItems: 10
                items:
                  type: object
                  required: [name, requestsPerSecond]
                  # `profile.py` adds http, kind, client, endpoints and keys from the schema of experiments.
                  properties:
                    name: {type: string, maxLength: 40, pattern: *name, description: "Names the objectives and the generators' pods."}
                    requestsPerSecond: {type: number, minimum: 0.1, maximum: 1000000, description: "The rate of all generators together."}
                    p99: {type: string, format: duration, default: 1s, description: "The limit for the 99th percentile of the latency."}
                    failedRequestsPercent: {type: number, minimum: 0, maximum: 100, description: "The default is spec.failedRequestsPercent."}
                    timeout: {type: string, format: duration, default: 10s, description: "A request that takes longer has failed."}
                    generators: {type: integer, minimum: 1, maximum: 200, description: "The number of pods, each of which uses at most one CPU. The default is one on each host with an untainted node."}
                    connections: {type: integer, minimum: 1, maximum: 2000, description: "The limit of each pod, by default 256. If it is set, waiting for a connection counts against the application."}
                  x-kubernetes-validations:
                  - rule: has(self.http) != has(self.kind) && has(self.kind) == has(self.endpoints)
                    message: give either http, or kind and endpoints
                  - rule: "[has(self.http), has(self.client.driver), has(self.client.python), has(self.client.command)].filter(x, x).size() == 1"
                    message: give exactly one of http, client.driver, client.python and client.command
                  - rule: "duration('0s') < self.p99 && self.p99 < self.timeout && self.timeout <= duration('25s')"
                    message: p99 must be positive and below timeout, which is 10s by default and at most 25s
                  - rule: "!has(self.connections) || !has(self.endpoints) || self.connections >= self.endpoints.size()"
                    message: each endpoint needs a connection. Raise connections
