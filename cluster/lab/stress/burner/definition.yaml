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
            description: "Settings for all jobs."
            type: object
            default: {}
            properties:
              measurements: &measurements
                description: "The measurements to take."
                type: array
                default: []
                items:
                  type: object
                  required: [name]
                  properties:
                    name: {type: string, description: "Only podLatency is measured."}
                    thresholds:
                      description: "Limits for the startup of pods."
                      type: array
                      default: []
                      items:
                        type: object
                        required: [conditionType, metric, threshold]
                        properties:
                          conditionType:
                            description: "The condition until which a pod is timed."
                            type: string
                            enum: [PodScheduled, Initialized, PodReadyToStartContainers, ContainersStarted, ContainersReady, Ready]
                          metric: {type: string, enum: [P99, P95, P50, Avg, Max, Min], description: "The statistic to limit."}
                          threshold: &duration {x-kubernetes-int-or-string: true, default: 0s, description: "The highest allowed duration."}
              gc: &no {type: boolean, default: false, description: "Has no effect."}
              waitWhenFinished: {<<: *no, description: "Wait for all objects after the last job."}
              clusterHealth: {<<: *no, description: "Has no effect."}
              gcMetrics: {<<: *no, description: "Has no effect."}
              deletionStrategy: {type: string, enum: [default, gvr], description: "Has no effect."}
              requestTimeout: {x-kubernetes-int-or-string: true, default: 60s, description: "The timeout of each request."}
              timeout: &long {x-kubernetes-int-or-string: true, default: 4h, description: "The time limit of a wait whose maxWaitTimeout is 0."}
              functionTemplates: {type: array, default: [], items: {type: string}, description: "Files with templates that other templates can call."}
          jobs:
            description: "The jobs, which run in this order."
            type: array
            minItems: 1
            maxItems: 1000
            items:
              type: object
              required: [name, objects]
              properties:
                name: {type: string, maxLength: 63, pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$", description: "The job's name, for labels and objectives."}
                jobType: {type: string, enum: [create, patch, read, delete], default: create, description: "The request that is sent for each object."}
                jobIterations: &count {type: integer, minimum: 1, maximum: 1000000, default: 1, description: "How often the list of objects is processed."}
                jobIterationDelay: {<<: *duration, description: "The pause after each iteration."}
                jobPause: {<<: *duration, description: "The pause after the job."}
                qps: {type: number, minimum: 0, default: 0, description: "The limit of requests per second. 0 selects kube-burner's default."}
                burst: &number {type: integer, minimum: 0, default: 0, description: "The number of requests that may exceed that limit at once."}
                namespace: &name {type: string, default: "", description: "The name or prefix of the job's namespaces."}
                namespacedIterations: &yes {type: boolean, default: true, description: "Spread the iterations over numbered namespaces."}
                iterationsPerNamespace: {<<: *count, description: "The number of iterations that share a namespace."}
                preCreateNamespaces: {<<: *no, description: "Create all namespaces before the first object."}
                namespaceLabels: &map {type: object, default: {}, x-kubernetes-preserve-unknown-fields: true, description: "Labels of the namespaces."}
                namespaceAnnotations: {<<: *map, description: "Annotations of the namespaces."}
                podWait: {<<: *no, description: "Wait for each iteration's objects before the next iteration."}
                waitWhenFinished: {<<: *yes, description: "Wait for the objects at the end of the job."}
                waitForDeletion: {<<: *yes, description: "Wait until deleted objects are gone."}
                maxWaitTimeout: {<<: *long, description: "The time limit of each wait."}
                verifyObjects: {<<: *yes, description: "Count the created objects after the job."}
                errorOnVerify: {<<: *yes, description: "Fail the run if that count is wrong."}
                cleanup: {<<: *yes, description: "Has no effect."}
                gc: {<<: *no, description: "Delete the job's objects after the job."}
                defaultMissingKeysWithZero: {<<: *no, description: "Let templates use variables that are not set."}
                executionMode: {type: string, enum: [parallel, sequential], default: parallel, description: "Whether a patch job processes the entries of objects concurrently."}
                objectDelay: {<<: *duration, description: "The pause after each entry of objects."}
                objectWait: {<<: *no, description: "Wait for each entry of objects before the next."}
                preLoadImages: {<<: *yes, description: "Has no effect."}
                preLoadPeriod: {<<: *duration, description: "Has no effect."}
                preLoadNodeLabels: {<<: *map, description: "Has no effect."}
                skipIndexing: {<<: *no, description: "Has no effect."}
                metricsClosing: {type: string, description: "Has no effect."}
                measurements: *measurements
                churnConfig:
                  description: "Repeatedly deletes and recreates a share of the job's objects."
                  type: object
                  default: {}
                  properties:
                    cycles: {<<: *number, description: "The number of repetitions."}
                    percent: {type: integer, minimum: 0, maximum: 100, default: 0, description: "The share that each repetition replaces."}
                    duration: {<<: *duration, description: "How long repetitions start."}
                    delay: {<<: *duration, description: "The pause between repetitions."}
                    deleteDelay: {<<: *duration, description: "The pause between deleting and recreating."}
                    mode: {type: string, enum: [namespaces, objects], default: namespaces, description: "Whether whole namespaces or single objects are replaced."}
                watchers:
                  description: "Watches that stay open during the job."
                  type: array
                  default: []
                  items:
                    type: object
                    required: [kind]
                    properties:
                      kind: {type: string, description: "The kind to watch."}
                      apiVersion: {type: string, default: v1, description: "The kind's API version."}
                      labelSelector: {<<: *map, description: "Only objects with these labels."}
                      replicas: {type: integer, minimum: 1, maximum: 500, default: 1, description: "The number of watches."}
                objects:
                  description: "The objects to create, patch, read or delete."
                  type: array
                  minItems: 1
                  items:
                    type: object
                    properties:
                      objectTemplate: {<<: *name, description: "The path of the template of an object or a patch."}
                      replicas: {type: integer, minimum: 0, maximum: 1000000, default: 1, description: "The number of copies in each iteration."}
                      inputVars: {<<: *map, description: "The template's values."}
                      runOnce: {<<: *no, description: "Create the object only in the first iteration."}
                      repeatEveryNIterations: {<<: *count, description: "Create the object once in this many iterations."}
                      churn: {<<: *yes, description: "Whether churn replaces this object."}
                      wait: {<<: *yes, description: "Whether waits include this object."}
                      waitOptions:
                        description: "Changes the objects and the conditions of the wait."
                        type: object
                        default: {}
                        properties:
                          kind: {<<: *name, description: "Wait for objects of this kind instead."}
                          apiVersion: {<<: *name, description: "That kind's API version."}
                          labelSelector: {<<: *map, description: "Wait only for objects with these labels."}
                          customStatusPaths:
                            description: "Values that the status must have."
                            type: array
                            default: []
                            items:
                              type: object
                              required: [key, value]
                              properties:
                                key: {type: string, description: "A path in the status."}
                                value: {type: string, description: "The expected value."}
                      kind: {<<: *name, description: "The kind to patch, read or delete."}
                      apiVersion: {type: string, default: v1, description: "That kind's API version."}
                      labelSelector: {<<: *map, description: "The labels of the objects to patch, read or delete."}
                      patchType:
                        description: "The patch's media type."
                        type: string
                        enum:
                        - application/json-patch+json
                        - application/merge-patch+json
                        - application/strategic-merge-patch+json
                        - application/apply-patch+yaml
