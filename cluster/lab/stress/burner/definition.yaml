# The supported part of kube-burner's configuration, with its defaults. The files have no kind;
# config.py adds one, so that they can be checked like our other documents.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: burnerconfigs.chaos.raykube.dev
spec:
  group: chaos.raykube.dev
  scope: Cluster
  names: {plural: burnerconfigs, kind: BurnerConfig}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        required: [jobs]
        properties:
          global:
            type: object
            default: {}
            properties:
              measurements: &measurements
                type: array
                default: []
                items:
                  type: object
                  required: [name]
                  properties:
                    name: {type: string}
                    thresholds:
                      type: array
                      default: []
                      items:
                        type: object
                        required: [conditionType, metric, threshold]
                        properties:
                          conditionType:
                            type: string
                            enum: [PodScheduled, Initialized, PodReadyToStartContainers, ContainersStarted, ContainersReady, Ready]
                          metric: {type: string, enum: [P99, P95, P50, Avg, Max, Min]}
                          threshold: &duration {x-kubernetes-int-or-string: true, default: 0s}
              gc: &no {type: boolean, default: false}
              waitWhenFinished: *no
              clusterHealth: *no
              gcMetrics: *no
              deletionStrategy: {type: string, enum: [default, gvr]}
              requestTimeout: {x-kubernetes-int-or-string: true, default: 60s}
              timeout: &long {x-kubernetes-int-or-string: true, default: 4h}
              functionTemplates: {type: array, default: [], items: {type: string}}
          jobs:
            type: array
            minItems: 1
            maxItems: 1000
            items:
              type: object
              required: [name, objects]
              properties:
                name: {type: string, maxLength: 63, pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"}
                jobType: {type: string, enum: [create, patch, read, delete], default: create}
                jobIterations: &count {type: integer, minimum: 1, maximum: 1000000, default: 1}
                jobIterationDelay: *duration
                jobPause: *duration
                qps: {type: number, minimum: 0, default: 0}
                burst: &number {type: integer, minimum: 0, default: 0}
                namespace: &name {type: string, default: ""}
                namespacedIterations: &yes {type: boolean, default: true}
                iterationsPerNamespace: *count
                preCreateNamespaces: *no
                namespaceLabels: &map {type: object, default: {}, x-kubernetes-preserve-unknown-fields: true}
                namespaceAnnotations: *map
                podWait: *no
                waitWhenFinished: *yes
                waitForDeletion: *yes
                maxWaitTimeout: *long
                verifyObjects: *yes
                errorOnVerify: *yes
                cleanup: *yes
                gc: *no
                defaultMissingKeysWithZero: *no
                executionMode: {type: string, enum: [parallel, sequential], default: parallel}
                objectDelay: *duration
                objectWait: *no
                preLoadImages: *yes
                preLoadPeriod: *duration
                preLoadNodeLabels: *map
                skipIndexing: *no
                metricsClosing: {type: string}
                measurements: *measurements
                churnConfig:
                  type: object
                  default: {}
                  properties:
                    cycles: *number
                    percent: {type: integer, minimum: 0, maximum: 100, default: 0}
                    duration: *duration
                    delay: *duration
                    deleteDelay: *duration
                    mode: {type: string, enum: [namespaces, objects], default: namespaces}
                watchers:
                  type: array
                  default: []
                  items:
                    type: object
                    required: [kind]
                    properties:
                      kind: {type: string}
                      apiVersion: {type: string, default: v1}
                      labelSelector: *map
                      replicas: {type: integer, minimum: 1, maximum: 500, default: 1}
                objects:
                  type: array
                  minItems: 1
                  items:
                    type: object
                    properties:
                      objectTemplate: *name
                      replicas: {type: integer, minimum: 0, maximum: 1000000, default: 1}
                      inputVars: *map
                      runOnce: *no
                      repeatEveryNIterations: *count
                      churn: *yes
                      wait: *yes
                      waitOptions:
                        type: object
                        default: {}
                        properties:
                          kind: *name
                          apiVersion: *name
                          labelSelector: *map
                          customStatusPaths:
                            type: array
                            default: []
                            items:
                              type: object
                              required: [key, value]
                              properties: {key: {type: string}, value: {type: string}}
                      kind: *name
                      apiVersion: {type: string, default: v1}
                      labelSelector: *map
                      patchType:
                        type: string
                        enum:
                        - application/json-patch+json
                        - application/merge-patch+json
                        - application/strategic-merge-patch+json
                        - application/apply-patch+yaml
