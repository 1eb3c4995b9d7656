# What an Experiment may say. `raykube chaos run` checks files by this schema.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: experiments.chaos.raykube.dev
spec:
  group: chaos.raykube.dev
  scope: Cluster
  names: {plural: experiments, singular: experiment, kind: Experiment, listKind: ExperimentList}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Phase, type: string, jsonPath: .status.phase}
    - {name: Lost, type: integer, jsonPath: .status.figures.lostWrites}
    - {name: Outage, type: number, jsonPath: .status.figures.longestOutageSeconds}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        type: object
        required: [spec]
        properties:
          status:
            description: "`raykube chaos serve` writes it: Running, then the verdict, and why."
            type: object
            properties:
              phase: {type: string}
              reasons: {type: array, items: {type: string}}
              seed: {type: integer}
              figures: {type: object, x-kubernetes-preserve-unknown-fields: true}
          spec:
            type: object
            required: [faults]
            properties:
              description: {type: string}
              duration:
                description: How long faults are made. Recovery is awaited afterwards.
                type: string
                format: duration
                default: 1m
              seed:
                description: Decides which of several targets are chosen. Random if unset.
                type: integer
              load:
                description: Requests for ConfigMaps of the namespace `chaos`, whose answers are checked.
                type: object
                default: {}
                properties:
                  clients: {type: integer, minimum: 1, maximum: 200, default: 6}
                  requestsPerSecond: {type: number, minimum: 0.1, maximum: 100000, default: 60}
                  writesPerSecond:
                    description: Instead of requestsPerSecond, as many requests as it takes to have so many writes acknowledged.
                    type: number
                    minimum: 0.1
                    maximum: 100000
                  watchers: {type: integer, minimum: 0, maximum: 1000, default: 2}
                  pods:
                    description: So many pods of a Deployment there. Every 2 s one that is ready is replaced, and all are asked through their Service, which they look up by name.
                    type: integer
                    minimum: 0
                    maximum: 1000
                    default: 0
              objectives:
                description: What the experiment fails on, beside wrong answers and lost writes.
                type: object
                default: {}
                properties:
                  longestOutage:
                    description: The longest time without any answer to the load.
                    type: string
                    format: duration
                  longestWriteOutage:
                    description: The longest time without any acknowledged write of the load.
                    type: string
                    format: duration
                  longestPodStart:
                    description: The longest time from the creation of a pod of the load until it is ready.
                    type: string
                    format: duration
                  p99Latency:
                    description: The 99th percentile of the latency of the load's requests.
                    type: string
                    format: duration
                  recovery:
                    description: How long after the last fault the cluster may take to be whole. Workloads have this long to settle once faults and load have ended.
                    type: string
                    format: duration
                    default: 2m
              checks:
                description: Questions of your own, asked again and again from this machine.
                type: array
                maxItems: 50
                items:
                  type: object
                  required: [name]
                  properties:
                    name: {type: string, minLength: 1}
                    http:
                      type: object
                      required: [url]
                      properties:
                        url: {type: string, format: uri}
                        status: {type: integer, default: 200}
                        contains: {type: string}
                    prometheus:
                      description: "Holds while a Prometheus server has a result for the query, as an alert fires: sum(up) >= 3"
                      type: object
                      required: [url, query]
                      properties:
                        url: {type: string, format: uri, description: "That of its own pages: http://127.0.0.1:9090"}
                        query: {type: string, minLength: 1}
                    command:
                      description: Holds if it exits with 0.
                      type: array
                      minItems: 1
                      items: {type: string}
                    python:
                      description: "FILE:FUNCTION. Holds unless it raises, or returns a false value other than None."
                      type: string
                      pattern: '^.+:\w+$'
                    every: {type: string, format: duration, default: 1s}
                    timeout: {type: string, format: duration, default: 5s}
                    longestOutage:
                      description: How long it may fail. Without it, every failure fails the experiment.
                      type: string
                      format: duration
                      default: 0s
                  x-kubernetes-validations:
                  - rule: "[has(self.http), has(self.prometheus), has(self.command), has(self.python)].filter(x, x).size() == 1"
                    message: give exactly one of http, prometheus, command and python
              stopAfterOutage:
                description: End everything if the load has had no answer for this long.
                type: string
                format: duration
              faults:
                type: array
                minItems: 1
                maxItems: 100
                items:
                  type: object
                  required: [action]
                  properties:
                    action:
                      type: string
                      enum: [Kill, Restart, Pause, Partition, Network, Disk, Clock, CPU, Memory, FileDescriptors, PIDs, PowerOff, Drain, KillRaylet, KillRayHead, DeletePod, EvictPod, API, DNS]
                    target:
                      type: object
                      properties:
                        kind:
                          description: Components of this kind.
                          type: string
                          enum: [store, api-server, scheduler, controller-manager, node, fleet]
                        name:
                          description: One component, such as store-0.
                          type: string
                        zone:
                          description: "Pods or components of this zone, all components if `kind` is not given. It is the label topology.kubernetes.io/zone of nodes; other components are where all nodes of their machine are."
                          type: string
                        leader:
                          description: Only the one that leads, or only the others.
                          type: boolean
                        pods:
                          description: Running pods, for DeletePod, EvictPod, Partition and Network.
                          type: object
                          properties: &pods
                            namespace: {type: string, default: default}
                            selector: {type: string, description: As `kubectl -l` takes it.}
                        count: {type: integer, minimum: 1}
                        percent: {type: integer, minimum: 1, maximum: 100}
                      x-kubernetes-validations:
                      - rule: "[has(self.kind), has(self.name), has(self.pods)].filter(x, x).size() == 1 || (has(self.zone) && !has(self.name) && !has(self.pods))"
                        message: give exactly one of kind, name and pods, or a zone
                      - rule: "!has(self.count) || !has(self.percent)"
                        message: give either count or percent
                    after: {type: string, format: duration, default: 5s, description: When it comes first.}
                    every: {type: string, format: duration, description: Again and again until the duration is over.}
                    for: {type: string, format: duration, default: 5s, description: How long it lasts. A killed component stays down for it.}
                    to:
                      description: "For Partition and Network: only links to all components, or all pods, that fit this."
                      type: object
                      minProperties: 1
                      properties:
                        kind:
                          type: string
                          enum: [store, api-server, scheduler, controller-manager, node, fleet]
                        name: {type: string}
                        zone: {type: string}
                        leader: {type: boolean}
                        pods: {type: object, properties: *pods}
                    shape:
                      description: "For Partition: cuts among all that fit the target. Bridge: two halves, and one that reaches both. Ring: each reaches a different majority."
                      type: string
                      enum: [Bridge, Ring]
                    oneWay:
                      description: "For Partition and Network: only connections that a component opens, or packets that a pod sends."
                      type: boolean
                      default: false
                    network:
                      type: object
                      properties:
                        delay: {type: string, format: duration, default: 0s}
                        jitter: {type: string, format: duration, default: 0s}
                        lossPercent: {type: number, minimum: 0, maximum: 100, default: 0}
                        reorderPercent: {type: number, minimum: 0, maximum: 100, description: "For pods: these packets skip the delay, and overtake others."}
                        bandwidth: {type: string, description: "Bytes per second, as a quantity: 100Ki"}
                    disk:
                      type: object
                      properties:
                        delay: {type: string, format: duration, default: 0s}
                        full: {type: boolean, default: false}
                        failing: {type: boolean, default: false}
                        torn: {type: boolean, default: false, description: "The next write is only half done when the component ends, as in a power cut."}
                        flippedBits: {type: boolean, default: false, description: "What is written has wrong bits. The component ends at the end of the fault, and finds them."}
                    clock:
                      type: object
                      properties:
                        ahead: {type: string, format: duration, default: 0s, description: By how much it jumps; may be negative.}
                        driftPercent: {type: number, minimum: -50, maximum: 50, default: 0, description: By how much it runs too fast.}
                    api:
                      description: What chosen clients of API servers meet.
                      type: object
                      required: [effect]
                      properties:
                        effect:
                          type: string
                          enum: [Error, Delay, LostAnswer, CutWatches, HoldWatches, SkipEvents, OldState]
                        requests:
                          description: "Which ones: all that is given must fit. Texts are patterns, such as system:*."
                          type: object
                          default: {}
                          properties:
                            user: {type: string, default: "*"}
                            userAgent: {type: string, default: "*"}
                            verbs:
                              type: array
                              default: []
                              items: {type: string, enum: [get, list, watch, create, update, patch, delete, deletecollection]}
                            resources: {type: array, default: [], items: {type: string}, description: "pods, deployments.apps, pods/status"}
                            namespace: {type: string, default: "*"}
                            name: {type: string, default: "*"}
                        percent: {type: number, minimum: 0, maximum: 100, default: 100, description: Of these requests.}
                        code: {type: integer, enum: [401, 409, 429, 500, 503], default: 500, description: For Error.}
                        retryAfterSeconds: {type: integer, minimum: 0, default: 0, description: For Error.}
                        delay: {type: string, format: duration, default: 0s, description: For Delay.}
                    dns:
                      description: What pods meet that ask the cluster's DNS.
                      type: object
                      required: [effect]
                      properties:
                        effect: {type: string, enum: [SERVFAIL, NXDOMAIN, NoAnswer, Delay]}
                        names:
                          description: "Patterns of names, such as *.svc.cluster.local."
                          type: array
                          minItems: 1
                          default: ["*"]
                          items: {type: string, minLength: 1}
                        percent: {type: number, minimum: 0, maximum: 100, default: 100, description: Of the queries.}
                        delay: {type: string, format: duration, default: 0s, description: For Delay.}
                    processes: {type: integer, minimum: 1, maximum: 1000, default: 2, description: For CPU.}
                    memory: {type: string, default: 256Mi, description: For Memory.}
                  x-kubernetes-validations:
                  - rule: "(self.action == 'KillRayHead') != has(self.target)"
                    message: all actions need a target, but for KillRayHead, which has none
                  - rule: "!has(self.to) || self.action in ['Partition', 'Network']"
                    message: to belongs to the actions Partition and Network
                  - rule: "!has(self.shape) || (self.action == 'Partition' && !has(self.to) && !self.oneWay)"
                    message: shape belongs to the action Partition, without to and oneWay
                  - rule: "(self.action == 'Network') == has(self.network)"
                    message: network belongs to the action Network
                  - rule: "(self.action == 'Disk') == has(self.disk)"
                    message: disk belongs to the action Disk
                  - rule: "(self.action == 'Clock') == has(self.clock)"
                    message: clock belongs to the action Clock
                  - rule: "self.action in ['Partition', 'Network'] || (self.action in ['DeletePod', 'EvictPod']) == (has(self.target) && has(self.target.pods))"
                    message: DeletePod and EvictPod need target.pods, which only Partition and Network take too
                  - rule: "!has(self.to) || !has(self.target) || has(self.to.pods) == has(self.target.pods)"
                    message: target and to are both pods, or both components
                  - rule: "!has(self.shape) || !has(self.target) || !has(self.target.pods)"
                    message: shape is for components, not for pods
                  - rule: "!has(self.network) || !has(self.network.reorderPercent) || (has(self.target) && has(self.target.pods))"
                    message: reorderPercent is for pods. Between components TCP restores the order, which takes time, so use jitter
                  - rule: "!has(self.network) || !has(self.network.reorderPercent) || self.network.delay > duration('0s')"
                    message: reorderPercent needs a delay, which these packets skip
                  - rule: "self.action != 'Drain' || (has(self.target.kind) && self.target.kind == 'node') || has(self.target.name)"
                    message: the action Drain needs nodes as its target
                  - rule: "self.action != 'PIDs' || (has(self.target.kind) && self.target.kind == 'node') || has(self.target.name)"
                    message: the action PIDs needs nodes as its target
                  - rule: "(self.action == 'DNS') == has(self.dns)"
                    message: dns belongs to the action DNS
                  - rule: "self.action != 'DNS' || (has(self.target.kind) && self.target.kind == 'node') || has(self.target.name)"
                    message: the action DNS needs nodes as its target
                  - rule: "(self.action == 'API') == has(self.api)"
                    message: api belongs to the action API
                  - rule: "self.action != 'API' || (has(self.target.kind) && self.target.kind == 'api-server') || (has(self.target.name) && self.target.name.startsWith('api-server-'))"
                    message: the action API needs API servers as its target
