# The schema of an Experiment, for the API server and for files given to `raykube chaos run`.
# schema.py adds the list of actions, and the rules that follow from their definitions.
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
    - {name: Lost-API-Writes, type: integer, jsonPath: .status.figures.lostWrites}
    - {name: API-Outage, type: number, jsonPath: .status.figures.longestOutageSeconds}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        type: object
        required: [spec]
        properties:
          status:
            description: "Written by the experiment controller: Running, then the verdict with its reasons."
            type: object
            properties:
              phase: {type: string}
              reasons: {type: array, items: {type: string}}
              observedGeneration: {type: integer, description: The generation of the spec that this status describes.}
              run: {type: string, description: The name of the run in `raykube chaos list-runs`.}
              seed: {type: integer}
              figures: {type: object, x-kubernetes-preserve-unknown-fields: true}
          spec:
            type: object
            required: [faults]
            x-kubernetes-validations:
            - rule: self.duration > duration('0s')
              message: duration must be positive
            - rule: self.objectives.stableFor >= duration('0s')
              message: objectives.stableFor must not be negative
            - rule: self.faults.all(f, f.after <= self.duration)
              message: a fault would start after the end of the experiment. Lower its `after` (5s by default) or raise the duration
            - rule: "!has(self.checks) || self.checks.all(c, c.after <= self.duration)"
              message: a check would start after the end of the experiment. Lower its `after` or raise the duration
            - rule: "self.load.clients > 0 || !(has(self.stopAfterOutage) || has(self.load.writesPerSecond) || has(self.objectives.longestOutage) || has(self.objectives.longestWriteOutage) || has(self.objectives.p99Latency))"
              message: stopAfterOutage, writesPerSecond and the objectives for requests need load.clients above 0
            properties:
              description: {type: string, description: "A sentence for the report."}
              duration:
                description: The period in which faults start. The run then waits for recovery.
                type: string
                format: duration
                default: 1m
              untilStopped:
                description: Stopping the run is its normal end, and does not make it Undecided. The duration is then an upper limit.
                type: boolean
                default: false
              seed:
                description: Decides which of several targets are chosen. Random if unset.
                type: integer
              load:
                description: The control-plane load. Its clients use ConfigMaps in a namespace that the run creates, and every response is checked.
                type: object
                default: {}
                properties:
                  clients: {type: integer, minimum: 0, maximum: 200, default: 6, description: 0 turns the requests and watchers off.}
                  requestsPerSecond: {type: number, minimum: 0.1, maximum: 100000, default: 60, description: "The rate of all clients together."}
                  writesPerSecond:
                    description: "The rate of acknowledged writes, instead of requestsPerSecond. After an outage, the clients write faster until they have caught up."
                    type: number
                    minimum: 0.1
                    maximum: 100000
                  watchers: {type: integer, minimum: 0, maximum: 1000, default: 2, description: "The number of watches whose events are checked."}
                  pods:
                    description: The replicas of a Deployment in that namespace. One ready pod is replaced every 2 s, and the pods are checked through their Service.
                    type: integer
                    minimum: 0
                    maximum: 1000
                    default: 0
              objectives:
                description: Limits for the control plane and for the recovery. Wrong responses and lost writes always fail the experiment.
                type: object
                default: {}
                properties:
                  longestOutage:
                    description: The longest time without a response to the load.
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
                    description: The time after the last fault in which components, workloads and checks must recover.
                    type: string
                    format: duration
                    default: 2m
                  stableFor:
                    description: "How long your application must then have no more errors, slow responses, restarts or unready pods than before the faults. A third of this time is spent on a baseline before the run."
                    type: string
                    format: duration
                    default: 15s
                  allowedRestarts:
                    description: "How many container restarts are tolerated in your pods that no fault targeted."
                    type: integer
                    minimum: 0
                    default: 0
              checks:
                description: Probes of your application. Each must hold before the first fault and at the end.
                type: array
                maxItems: 50
                items:
                  type: object
                  required: [name]
                  properties:
                    name: {type: string, minLength: 1, description: "A label for the verdict and the report."}
                    http:
                      description: "Holds if a request gets the expected response."
                      type: object
                      required: [url]
                      properties:
                        url: {type: string, format: uri, pattern: '^(?i:https?)://', description: The host may be SERVICE.NAMESPACE.svc or POD.SERVICE.NAMESPACE.svc.}
                        method: {type: string, pattern: '^[A-Z]+$', default: GET, description: "The request's method."}
                        headers: &texts {type: object, additionalProperties: {type: string}, description: "The request's headers."}
                        body: {type: string, description: "The request's body."}
                        status: {type: integer, default: 200, description: Redirects are followed unless a 3xx status is expected.}
                        maxStatus: {type: integer, description: Accept every status from `status` to this one.}
                        contains: {type: string, description: "Text that the response must contain."}
                        followRedirects: {type: boolean, description: "Overrides the default that `status` implies."}
                    prometheus:
                      description: "Holds while a Prometheus server has a result for the query, as an alert fires: sum(up) >= 3"
                      type: object
                      required: [url, query]
                      properties:
                        url: {type: string, format: uri, pattern: '^(?i:https?)://', description: "The server's base URL: http://127.0.0.1:9090"}
                        query: {type: string, minLength: 1, description: "A PromQL expression."}
                    command:
                      description: "Holds if the command exits with 0. It runs in the directory of the experiment's file, or in the working directory if it exists only there."
                      type: array
                      minItems: 1
                      items: {type: string}
                    python:
                      description: "FILE:FUNCTION, relative to the experiment's file. Holds unless the function raises, or returns a false value other than None."
                      type: string
                      pattern: '^.+:\w+$'
                    env:
                      description: "Variables for command and python. Here and in command, $(SERVICE.NAMESPACE.svc) and $(POD.SERVICE.NAMESPACE.svc) are replaced by the current address."
                      type: object
                      additionalProperties: {type: string}
                    atEnd: {type: boolean, description: Run the check only after the other checks have recovered. It must succeed once within objectives.recovery.}
                    successPercent: {type: number, minimum: 0, exclusiveMinimum: true, maximum: 100, description: The lowest allowed share of successful probes.}
                    latency:
                      description: Limits for percentiles of the probes' latency.
                      type: object
                      minProperties: 1
                      properties:
                        p50: &time {type: string, format: duration, description: "The limit for the median."}
                        p90: {<<: *time, description: "The limit for 90 % of the probes."}
                        p95: {<<: *time, description: "The limit for 95 % of the probes."}
                        p99: {<<: *time, description: "The limit for 99 % of the probes."}
                        p999: {<<: *time, description: "The limit for 99.9 % of the probes."}
                    every: {type: string, format: duration, default: 1s, description: "The probe interval. Without a failureThreshold, it is lowered to a quarter of longestOutage if necessary."}
                    timeout: {type: string, format: duration, default: 5s, description: "A probe that takes longer fails."}
                    longestOutage:
                      description: The longest allowed time in which probes fail or hang. Without this and successPercent, no probe may fail.
                      type: string
                      format: duration
                    failureThreshold: {type: integer, minimum: 1, default: 1, description: Outages with fewer failed probes are tolerated.}
                    after: {type: string, format: duration, default: 0s, description: When probing starts.}
                    for: {type: string, format: duration, description: How long probing lasts. By default until the end.}
                    stopOnFailure: {type: boolean, default: false, description: End all faults as soon as the check fails the experiment.}
                  x-kubernetes-validations:
                  - rule: "self.every > duration('0s') && self.timeout > duration('0s') && (!has(self.__for__) || self.__for__ > duration('0s'))"
                    message: every, timeout and for must be positive
                  - rule: "(!has(self.longestOutage) || self.longestOutage >= duration('0s')) && self.after >= duration('0s')"
                    message: longestOutage and after must not be negative
                  - rule: "[has(self.http), has(self.prometheus), has(self.command), has(self.python)].filter(x, x).size() == 1"
                    message: give exactly one of http, prometheus, command and python
                  - rule: "!has(self.env) || has(self.command) || has(self.python)"
                    message: env belongs to command and python
                  - rule: "!has(self.atEnd) || !self.atEnd || !(has(self.longestOutage) || has(self.successPercent) || has(self.latency) || has(self.__for__) || self.after > duration('0s') || self.failureThreshold > 1 || self.stopOnFailure)"
                    message: a check with atEnd takes no longestOutage, successPercent, latency, after, for, failureThreshold or stopOnFailure
              workloads:
                description: Concurrent clients of your application, in pods. Their history is checked for anomalies.
                type: array
                maxItems: 10
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [name]
                items:
                  type: object
                  required: [name, kind, client, endpoints]
                  properties:
                    name: {type: string, maxLength: 40, pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$', description: The pods are named NAME-client-0 and so on.}
                    kind: {type: string, enum: [set, register, lock, list-append, queue], description: "The data structure whose guarantees are checked."}
                    namespace: {type: string, minLength: 1, default: default, description: The namespace of the client pods.}
                    client:
                      description: "The code that sends operations to your application."
                      type: object
                      properties:
                        driver: {type: string, enum: [redis, postgres, etcd], description: "A built-in client."}
                        python: {type: string, pattern: '^.+\.py:\w+$', description: "FILE:CLASS, relative to the experiment's file."}
                        command: {type: array, minItems: 1, items: {type: string}, description: A program that speaks JSON lines.}
                        options: {type: object, x-kubernetes-preserve-unknown-fields: true, description: Keyword arguments of the client.}
                        files: {type: array, items: {type: string, minLength: 1}, description: "Files to copy into the clients' working directory, such as a compiled program."}
                        image: {type: string, minLength: 1, description: "By default, the host's files. Except with command, the image needs Python 3.9 or later."}
                        env: {type: array, items: {type: object, x-kubernetes-preserve-unknown-fields: true}, description: "As in a container. Use secretKeyRef for passwords."}
                        labels: {<<: *texts, description: "Labels of the client pods, for example for NetworkPolicies."}
                        nodeSelector: {<<: *texts, description: "The labels of the nodes that may run the client pods."}
                        podTemplate:
                          description: A strategic merge patch for the pods, whose container is named client.
                          type: object
                          properties:
                            metadata: {type: object, description: As in a pod., properties: {labels: {<<: *texts, description: Labels of the client pods.}, annotations: {<<: *texts, description: Annotations of the client pods.}}}
                            spec: {type: object, description: As in a pod., x-kubernetes-preserve-unknown-fields: true}
                      x-kubernetes-validations:
                      - rule: "[has(self.driver), has(self.python), has(self.command)].filter(x, x).size() == 1"
                        message: give exactly one of driver, python and command
                    endpoints: {type: array, minItems: 1, maxItems: 200, items: {type: string, minLength: 1}, description: "Addresses as the client pods see them. Clients are assigned to the endpoints in turn."}
                    clients: {type: integer, minimum: 1, maximum: 200, default: 6, description: "The number of concurrent clients."}
                    pods: {type: integer, minimum: 1, maximum: 20, default: 1, description: Clients are assigned to the pods in turn.}
                    operationsPerSecond: {type: number, minimum: 0.1, maximum: 100000, default: 30, description: The highest mean rate of all clients together.}
                    timeout: {type: string, format: duration, default: 2s, description: An operation that takes longer has an unknown outcome.}
                    successPercent: {type: number, minimum: 0, maximum: 100, description: "The share of operations that must succeed. By default, errors are tolerated."}
                    keys: {type: integer, minimum: 1, maximum: 10000, description: "For register and list-append: the keys in use at a time. The default is 3."}
                    hold: {type: string, format: duration, description: "For lock: how long a client holds the lock. The default is 500ms."}
                    settle: {type: string, format: duration, description: "For set, list-append and queue: how long all endpoints must lack an element before it counts as lost. The default is 15s, and 35s for a queue. Raise it if all endpoints may lag."}
                    consistency:
                      description: "For list-append: the guarantee to check. The default is serializable."
                      type: string
                      enum: [read-uncommitted, read-committed, snapshot-isolation, strong-session-snapshot-isolation, strong-snapshot-isolation, serializable, strong-session-serializable, strict-serializable]
                    checker:
                      description: A checker that exceeds this budget makes the run Undecided.
                      type: object
                      default: {}
                      properties:
                        timeout: {type: string, format: duration, default: 2m, description: "The time for checking the history."}
                        memory: {type: string, default: 1Gi, description: "The memory for checking the history."}
                  x-kubernetes-validations:
                  - rule: self.clients >= self.pods && self.clients >= self.endpoints.size()
                    message: each pod and each endpoint needs a client. Raise clients (6 by default)
                  - rule: "self.timeout > duration('0s') && self.timeout <= duration('25s')"
                    message: timeout must be positive, and at most 25s
                  - rule: "self.checker.timeout > duration('0s')"
                    message: checker.timeout must be positive
                  - rule: "!has(self.hold) || (self.kind == 'lock' && self.hold > duration('0s') && self.hold <= duration('1m'))"
                    message: hold belongs to the kind lock, and must be positive and at most 1m
                  - rule: "!has(self.settle) || (self.kind in ['set', 'list-append', 'queue'] && self.settle >= duration('0s'))"
                    message: settle belongs to the kinds set, list-append and queue, and must not be negative
                  - rule: "!has(self.keys) || self.kind in ['register', 'list-append']"
                    message: keys belongs to the kinds register and list-append
                  - rule: "!has(self.consistency) || self.kind == 'list-append'"
                    message: consistency belongs to the kind list-append
              stopAfterOutage:
                description: End all faults if the load has had no response for this long.
                type: string
                format: duration
              faults:
                description: An empty list makes the run a baseline.
                type: array
                maxItems: 100
                items:
                  type: object
                  required: [action]
                  properties:
                    action:
                      description: "The kind of fault."
                      type: string
                    target:
                      description: "The components, pods or Ray actors that get the fault."
                      type: object
                      properties:
                        kind:
                          description: Components of this kind.
                          type: string
                          enum: [store, aux-store, api-server, scheduler, controller-manager, node, fleet]
                        name:
                          description: One component, such as store-0.
                          type: string
                        zone:
                          description: "Pods or components of this zone, all components if `kind` is not given. It is the label topology.kubernetes.io/zone of nodes; other components are in the zone that all nodes of their host share."
                          type: string
                        leader:
                          description: Only the leader, or only the others.
                          type: boolean
                        pods: &pods
                          description: The pods that match every given field, except terminating pods.
                          type: object
                          properties:
                            namespace: {type: string, minLength: 1, default: default, description: "The namespace to search."}
                            namespaces: &names {type: array, minItems: 1, maxItems: 1000, items: {type: string, minLength: 1}, description: "Several namespaces to search."}
                            allNamespaces: {type: boolean, description: "Search every namespace."}
                            load: {type: boolean, description: The pods of spec.load.pods.}
                            selector: {type: string, description: A label selector as in `kubectl -l`.}
                            fieldSelector: {type: string, description: "As in `kubectl --field-selector`."}
                            annotations: {<<: *texts, description: "Only pods with these annotations."}
                            names: {type: array, minItems: 1, maxItems: 1000, items: {type: string, minLength: 1}, description: NAME or NAMESPACE/NAME.}
                            nodes: {<<: *names, description: "Only pods on these nodes."}
                            nodeSelector: {type: string, description: A label selector for the pods' nodes.}
                            phases: {type: array, minItems: 1, default: [Running], items: {type: string, enum: [Pending, Running, Succeeded, Failed, Unknown]}, description: "Only pods in these phases."}
                            containers: {<<: *names, description: "The containers that get the fault. The default is all except sidecars."}
                            firstContainer: {type: boolean, description: "Without containers: only the first container, not all."}
                            where:
                              description: Only the pods that pass this probe when the fault starts, such as a database's current primary.
                              type: object
                              properties:
                                exec: {type: array, minItems: 1, items: {type: string}, description: A command that must exit with 0 in the pod.}
                                container: {type: string, description: For exec. The default is the first container.}
                                http:
                                  description: A GET request to the pod that must have a 2xx status.
                                  type: object
                                  required: [port]
                                  properties:
                                    port: {type: integer, minimum: 1, maximum: 65535, description: "The pod's port."}
                                    path: {type: string, pattern: '^/\S*$', default: /, description: "The request's path."}
                                contains: {type: string, description: Text that the output or the response must contain.}
                                matches: {type: boolean, default: true, description: False selects the pods that fail the probe.}
                                timeout: {type: string, format: duration, default: 3s, description: "A pod that does not respond in time is never selected."}
                              x-kubernetes-validations:
                              - rule: "has(self.exec) != has(self.http)"
                                message: give exactly one of exec and http
                          x-kubernetes-validations:
                          - rule: "[self.__namespace__ != 'default', has(self.namespaces), has(self.allNamespaces), has(self.load)].filter(x, x).size() <= 1"
                            message: give only one of namespace, namespaces, allNamespaces and load
                        actors:
                          description: The live actors of your Ray application that match every given field. Name a job or a namespace.
                          type: object
                          properties:
                            job: {type: string, minLength: 1, description: "The ID of a Ray job, such as '02000000', or its submission ID."}
                            namespace: {type: string, minLength: 1, description: "A Ray namespace. Ray Serve uses `serve`."}
                            name: {type: string, minLength: 1, description: "The actor's name, or a pattern with * and ?."}
                            class: {type: string, minLength: 1, description: "The name of the actor's class, or a pattern."}
                            deployment: {type: string, minLength: 1, description: The replicas of this Ray Serve deployment.}
                            application: {type: string, minLength: 1, description: "The Serve application of the deployment. The default is `default`."}
                          x-kubernetes-validations:
                          - rule: "has(self.job) || has(self.__namespace__)"
                            message: name a Ray job or namespace, so that no other user's actor is hit
                          - rule: "has(self.name) || has(self.class) || has(self.deployment)"
                            message: give a name, a class or a deployment
                          - rule: "!has(self.application) || has(self.deployment)"
                            message: application belongs to deployment
                        count: {type: integer, minimum: 1, description: "How many of the matches to select. The default is one."}
                        percent: {type: integer, minimum: 1, maximum: 100, description: "The share of the matches to select."}
                        rounding:
                          description: "For percent. Up is the default. Random draws a percentage up to `percent` and rounds up, to at least one target."
                          type: string
                          enum: [Up, Down, Random]
                      x-kubernetes-validations:
                      - rule: "!has(self.rounding) || has(self.percent)"
                        message: rounding belongs to percent
                      - rule: "!has(self.pods) || !(has(self.kind) || has(self.leader))"
                        message: kind and leader select components, not pods
                      - rule: "!has(self.actors) || !(has(self.zone) || has(self.leader))"
                        message: zone and leader do not select actors
                      - rule: "[has(self.kind), has(self.name), has(self.pods), has(self.actors)].filter(x, x).size() == 1 || (has(self.zone) && !has(self.name) && !has(self.pods))"
                        message: give exactly one of kind, name and pods, or actors, or a zone
                      - rule: "!has(self.count) || !has(self.percent)"
                        message: give either count or percent
                    name: {type: string, description: A label for reports.}
                    after: {type: string, format: duration, default: 5s, description: When the fault first starts.}
                    every: {type: string, format: duration, description: "Repeat the fault until the duration is over, at most 100,000 times."}
                    times: {type: integer, minimum: 1, description: "With every: start at most this often."}
                    group: {type: string, description: Faults of one group choose the same targets if their target and start time are equal.}
                    for: {type: string, format: duration, default: 5s, description: How long the fault lasts. A killed component stays down for this long.}
                    notice: {type: string, format: duration, description: "For Preempt: the time from the notice until the host is lost. The default is 30s, and `for` follows it."}
                    python: {type: string, pattern: '^.+:\w+$', description: "For Python: FILE:FUNCTION, relative to the experiment's file. The function returns or yields its evidence."}
                    timeout: {type: string, format: duration, description: "For Python: how long the function may run, before and after its `yield`. The default is 5m."}
                    gracePeriodSeconds: {type: integer, minimum: 0, description: For DeletePod. 0 forces the deletion.}
                    to:
                      description: "For Partition and Network: only the links to all components, pods or external addresses that match."
                      type: object
                      minProperties: 1
                      properties:
                        kind:
                          description: "Components of this kind."
                          type: string
                          enum: [store, aux-store, api-server, scheduler, controller-manager, node, fleet]
                        name: {type: string, minLength: 1, description: "One component."}
                        zone: {type: string, minLength: 1, description: "Pods or components of this zone."}
                        leader: {type: boolean, description: "Only the leader, or only the others."}
                        pods: *pods
                        external: {type: array, minItems: 1, maxItems: 100, items: {type: string, minLength: 1}, description: "Addresses, CIDRs or host names."}
                        count: {type: integer, minimum: 1, description: "How many of the matches to select. The default is all."}
                        percent: {type: integer, minimum: 1, maximum: 100, description: "The share of the matches to select."}
                        rounding: {type: string, enum: [Up, Down, Random], description: "As in target."}
                      x-kubernetes-validations:
                      - rule: "!(has(self.pods) || has(self.external)) || !(has(self.kind) || has(self.name) || has(self.leader))"
                        message: kind, name and leader select components, and cannot be combined with pods or external
                      - rule: "!has(self.count) || !has(self.percent)"
                        message: give either count or percent
                    direction: {type: string, enum: [Both, Out, In], description: "For links of pods: the packets that the target sends (Out) or receives (In)."}
                    ports: {type: array, minItems: 1, maxItems: 100, items: {type: integer, minimum: 1, maximum: 65535}, description: "For links of pods: source or destination ports. For a Service, use its targetPort."}
                    protocol: {type: string, enum: [TCP, UDP, ICMP], description: For links of pods.}
                    openedBy: {type: string, enum: [Target, Peer], description: "For links of pods: only the connections that this side has opened."}
                    shape:
                      description: "For Partition: cuts among all that fit the target. Halves: a minority and the rest. Bridge: two halves, and one that reaches both. Ring: each reaches a different majority."
                      type: string
                      enum: [Halves, Bridge, Ring]
                    oneWay:
                      description: "For Partition and Network: only connections that a component opens, or packets that a pod sends. A Partition of pods spares the TCP connections that a peer opened, unless openedBy is set."
                      type: boolean
                      default: false
                    network:
                      description: "The impairments of the action Network, in each direction."
                      type: object
                      properties:
                        delay: {type: string, format: duration, default: 0s, description: "Added to each packet or message."}
                        jitter: {type: string, format: duration, default: 0s, description: "The upper limit of an additional random delay. Packets keep their order."}
                        lossPercent: {type: number, minimum: 0, maximum: 100, default: 0, description: "The share of packets that is lost."}
                        reorderPercent: {type: number, minimum: 0, maximum: 100, description: "For pods: these packets skip the delay, and overtake others."}
                        reorderGap: {type: integer, minimum: 1, description: "For pods: at most one in this many packets skips the delay."}
                        duplicatePercent: {type: number, minimum: 0, maximum: 100, description: "For pods: these packets arrive twice."}
                        corruptPercent: {type: number, minimum: 0, maximum: 100, description: "For pods: one bit after the IP header is flipped, so that the receiver's checksum test fails."}
                        resetPercent: {type: number, minimum: 0, maximum: 100, description: "For pods: these TCP segments with data reset their connection at both ends."}
                        correlationPercent:
                          description: "For pods: how often a packet repeats the outcome of the previous one, which causes bursts. Unlike in netem, the average percentage stays the same."
                          type: object
                          properties:
                            delay: &share {type: number, minimum: 0, maximum: 100, description: "For jitter."}
                            loss: {<<: *share, description: "For lossPercent."}
                            duplicate: {<<: *share, description: "For duplicatePercent."}
                            corrupt: {<<: *share, description: "For corruptPercent."}
                            reorder: {<<: *share, description: "For reorderPercent."}
                        oncePerPacket: {type: boolean, description: "For pods: a packet between two targets is impaired only by its sender."}
                        bandwidth: {type: string, description: "Bytes per second, such as 100Ki, for each pod or for all connections that a component opens. A pod's packets that would wait for over 1 s are dropped."}
                      x-kubernetes-validations:
                      - rule: "self.delay > duration('0s') || self.jitter > duration('0s') || self.lossPercent > 0.0 || has(self.bandwidth) || (has(self.duplicatePercent) && self.duplicatePercent > 0.0) || (has(self.corruptPercent) && self.corruptPercent > 0.0) || (has(self.resetPercent) && self.resetPercent > 0.0)"
                        message: give an effect, such as delay, lossPercent or bandwidth
                      - rule: "self.delay >= duration('0s') && self.jitter >= duration('0s')"
                        message: delay and jitter must not be negative
                    disk:
                      description: "Faults of a component's disk."
                      type: object
                      properties:
                        delay: {type: string, format: duration, default: 0s, description: "Added to each sync."}
                        full: {type: boolean, default: false, description: "Writes fail with ENOSPC."}
                        failing: {type: boolean, default: false, description: "Syncs fail with EIO."}
                        torn: {type: boolean, default: false, description: "The component is killed in the middle of its next write, as in a power cut."}
                        flippedBits: {type: boolean, default: false, description: "Written data has wrong bits. The component restarts after the fault, and reads that data."}
                      x-kubernetes-validations:
                      - rule: "self.delay > duration('0s') || self.full || self.failing || self.torn || self.flippedBits"
                        message: give an effect, such as delay, full or failing
                    clock:
                      description: "The settings of the action Clock."
                      type: object
                      properties:
                        ahead: {type: string, format: duration, default: 0s, description: "The offset, which may be negative. The offsets of overlapping faults in a pod add up."}
                        driftPercent: {type: number, minimum: -50, maximum: 50, default: 0, description: "For components: how much too fast the clock runs."}
                        clockIds: {type: array, minItems: 1, items: {type: string, pattern: '^CLOCK_[A-Z_]+$'}, description: "For pods: clocks such as CLOCK_MONOTONIC and CLOCK_BOOTTIME. The default, CLOCK_REALTIME, covers time and gettimeofday, but not CLOCK_REALTIME_COARSE."}
                      x-kubernetes-validations:
                      - rule: "self.ahead != duration('0s') || self.driftPercent != 0.0"
                        message: give ahead or driftPercent
                    api:
                      description: Faults for chosen clients of the API servers.
                      type: object
                      required: [effect]
                      properties:
                        effect:
                          description: "What happens to the matching requests."
                          type: string
                          enum: [Error, Delay, LostAnswer, CutWatches, HoldWatches, SkipEvents, OldState]
                        requests:
                          description: "Every given field must match. Strings are patterns, such as system:*."
                          type: object
                          default: {}
                          properties:
                            user: {type: string, default: "*", description: "The authenticated user's name."}
                            userAgent: {type: string, default: "*", description: "The User-Agent header."}
                            verbs:
                              description: "The default is all verbs."
                              type: array
                              default: []
                              items: {type: string, enum: [get, list, watch, create, update, patch, delete, deletecollection]}
                            resources: {type: array, default: [], items: {type: string}, description: "pods, deployments.apps, pods/status"}
                            namespace: {type: string, default: "*", description: "The object's namespace."}
                            name: {type: string, default: "*", description: "The object's name."}
                        percent: {type: number, minimum: 0, maximum: 100, default: 100, description: "The share of the matching requests that is affected."}
                        code: {type: integer, enum: [401, 409, 429, 500, 503], default: 500, description: "For Error. Only updates, patches and deletions get 409."}
                        retryAfterSeconds: {type: integer, minimum: 0, default: 0, description: For Error.}
                        delay: {type: string, format: duration, default: 0s, description: For Delay.}
                      x-kubernetes-validations: &effective
                      - rule: "self.percent > 0.0"
                        message: percent must be above 0
                      - rule: "self.effect != 'Delay' || self.delay > duration('0s')"
                        message: the effect Delay needs a delay
                    dns:
                      description: Faults of the cluster's DNS.
                      type: object
                      required: [effect]
                      properties:
                        effect: {type: string, enum: [SERVFAIL, NXDOMAIN, NoAnswer, Delay, Random], description: "Random responds to A and AAAA queries with an address in 198.18.0.0/15 or 2001:db8::/32."}
                        names:
                          description: "Patterns with * and ? that must match the whole name, including the search domain."
                          type: array
                          minItems: 1
                          default: ["*"]
                          items: {type: string, minLength: 1}
                        percent: {type: number, minimum: 0, maximum: 100, default: 100, description: "The share of the matching queries that is affected."}
                        delay: {type: string, format: duration, default: 0s, description: For Delay.}
                      x-kubernetes-validations: *effective
                    powerOff:
                      description: "The settings of the action PowerOff."
                      type: object
                      properties:
                        unsynced: {type: string, enum: [Discard, Tear, Keep], default: Discard, description: "What happens to the pods' writes that were not synced. Tear keeps random sectors."}
                        connections: {type: string, enum: [Drop, Close], default: Drop, description: "With Drop, the pods' peers get no FIN or RST."}
                    corrupt:
                      description: Permanent damage to the stored files of a pod.
                      type: object
                      required: [volumePath]
                      properties:
                        volumePath: {type: string, pattern: '^/', description: The mountPath of a writable volume.}
                        path: {type: string, default: "", description: "A glob, as in io. A hostPath volume needs one."}
                        files: {type: integer, minimum: 1, maximum: 1000, default: 1, description: How many of the matching files to damage.}
                        effect: {type: string, enum: [FlipBits, Truncate], default: FlipBits, description: The kind of damage.}
                        bits: {type: integer, minimum: 1, maximum: 1000, description: The most bits to flip in each file. The default is 1.}
                        bytes: {type: integer, minimum: 1, description: The bytes to cut from each file. The default is random.}
                        restart: {type: boolean, default: true, description: "Kill the containers first, so that they read the damage."}
                      x-kubernetes-validations:
                      - rule: "self.effect == 'Truncate' ? !has(self.bits) : !has(self.bytes)"
                        message: bits belongs to the effect FlipBits, and bytes to Truncate
                    io:
                      description: Faults of file operations on a volume of a pod.
                      type: object
                      required: [volumePath]
                      properties:
                        volumePath: {type: string, pattern: '^/', description: "The mountPath of a directory volume. On a prepared volume, the fault affects all containers of the pod."}
                        path: {type: string, default: "", description: "A glob of full paths, in which * stays within a directory and ** does not. The default is all files."}
                        methods: {type: array, default: [], items: {type: string}, description: "The default is all of lookup, getattr, setattr, readlink, mknod, mkdir, unlink, rmdir, symlink, rename, link, open, create, read, write, flush, fsync, opendir, readdir, fsyncdir, statfs, setxattr, getxattr, listxattr, removexattr, getlk and setlk. lookup and getattr select the same operations, read includes a seek to the end, and unlink includes a rename that replaces an open file."}
                        percent: &positive {type: number, minimum: 0, exclusiveMinimum: true, maximum: 100, default: 100, description: "The share of the matching operations that is affected."}
                        delay: {type: string, format: duration, default: 0s, description: "Added to each operation. One system call can be several operations: open also looks up each directory of its path."}
                        errno: {type: integer, minimum: 0, maximum: 133, default: 0, description: "The operation fails with this error number and is not executed."}
                        freeSpace: {x-kubernetes-int-or-string: true, description: "Growth beyond this quantity, such as 0 or 10Mi, fails with ENOSPC. Overwriting still works, deleting frees space, and df shows the rest."}
                        attributes: {type: object, minProperties: 1, x-kubernetes-preserve-unknown-fields: true, description: "What stat reports and permission checks use: numbers for perm, size, blocks, ino, nlink, uid, gid and rdev, {sec, nsec} for atime, mtime and ctime, and a kind such as regularFile."}
                        mistake:
                          description: "Overwrites up to maxOccurrences ranges of up to maxLength bytes in each read or write. Corrupted writes are permanent."
                          type: object
                          properties:
                            filling: {type: string, enum: [zero, random], default: zero, description: "The bytes that replace the data."}
                            maxOccurrences: {type: integer, minimum: 1, default: 1, description: "The highest number of ranges."}
                            maxLength: {type: integer, minimum: 1, default: 1, description: "The longest range, in bytes."}
                      x-kubernetes-validations:
                      - rule: "self.delay > duration('0s') || self.errno > 0 || has(self.attributes) || has(self.mistake) || has(self.freeSpace)"
                        message: give an effect, one of delay, errno, freeSpace, attributes and mistake
                      - rule: "!has(self.freeSpace) || (self.methods.size() == 0 && self.percent == 100.0)"
                        message: freeSpace takes no methods or percent
                    http:
                      description: "Faults of plain HTTP traffic to and from a pod. The values of requestHeaders and responseHeaders must match exactly."
                      type: object
                      required: [port]
                      properties:
                        port: {type: integer, minimum: 1, maximum: 65535, description: "The destination port. For requests that the target sends to a Service, the Service's port."}
                        phase: {type: string, enum: [Request, Response], default: Request, description: "Request acts before the server gets the request, and Response before the client gets the response."}
                        method: {type: string, default: "", description: "Only requests with this method."}
                        path: {type: string, default: "*", description: "A pattern with * and ?, without the query."}
                        code: {type: integer, minimum: 100, maximum: 599, description: Only responses with this status.}
                        requestHeaders: {<<: *texts, description: "Only requests with these headers."}
                        responseHeaders: {<<: *texts, description: "Only responses with these headers."}
                        percent: {<<: *positive, description: "The share of the matching messages that is affected."}
                        abort: {type: boolean, default: false, description: "Reset the connection. The other effects then do not apply."}
                        delay: {type: string, format: duration, default: 0s, description: "Hold the message, at most until the fault is over. It is discarded if the client closes its connection."}
                        replace:
                          description: "Sets parts of the message, except Content-Length and Transfer-Encoding."
                          type: object
                          minProperties: 1
                          properties:
                            path: {type: string, description: "The request's new path."}
                            method: {type: string, description: "The request's new method."}
                            code: {type: integer, minimum: 100, maximum: 599, description: "The response's new status."}
                            body: {type: string, description: "The new body, as text."}
                            bodyBase64: {type: string, format: byte, description: "The new body, for binary data."}
                            queries: {<<: *texts, description: "Query parameters to set."}
                            headers: {<<: *texts, description: "Headers to set."}
                        patch:
                          description: "Patches the body, and appends headers and queries, which are lists of [name, value]."
                          type: object
                          minProperties: 1
                          properties:
                            body: {type: string, description: "A JSON merge patch, for uncompressed JSON of up to 1 MiB. To patch responses, the proxy removes Accept-Encoding from the requests."}
                            queries: &pairs {type: array, items: {type: array, minItems: 2, maxItems: 2, items: {type: string}}, description: "Query parameters to append."}
                            headers: {<<: *pairs, description: "Headers to append."}
                      x-kubernetes-validations:
                      - rule: "self.abort || self.delay > duration('0s') || has(self.replace) || has(self.patch)"
                        message: give an effect, one of abort, delay, replace and patch
                    processes: {type: integer, minimum: 1, maximum: 1000, description: "For CPU (default 2), and for Memory in pods (default 1)."}
                    loadPercent: {type: integer, minimum: 1, maximum: 100, description: "For CPU in pods: the load of each process."}
                    memory: {type: string, default: 256Mi, description: "For Memory: a quantity, or in pods a percentage of the container's limit. Without a limit, the percentage refers to the node's allocatable memory."}
                    oomScoreAdj: {type: integer, minimum: -1000, maximum: 1000, description: "For Memory in pods: with 1000 the stress processes are killed first, and with -1000 last."}
                  x-kubernetes-validations:
                  - rule: "self.after >= duration('0s') && self.__for__ >= duration('0s') && (!has(self.every) || self.every >= duration('0s'))"
                    message: after, every and for must not be negative
                  - rule: "(!has(self.notice) || self.notice >= duration('0s')) && (!has(self.timeout) || self.timeout > duration('0s'))"
                    message: notice must not be negative, and timeout must be positive
                  - rule: "!has(self.times) || has(self.every)"
                    message: times belongs to every
                  - rule: "!has(self.shape) || (!has(self.to) && !self.oneWay)"
                    message: a shape takes no to or oneWay
                  - rule: "!has(self.loadPercent) || (self.action == 'CPU' && has(self.target.pods))"
                    message: loadPercent belongs to the action CPU with target.pods
                  - rule: "!has(self.oomScoreAdj) || (self.action == 'Memory' && has(self.target.pods))"
                    message: oomScoreAdj belongs to the action Memory with target.pods
                  - rule: "!has(self.to) || !has(self.target) || (has(self.to.pods) || has(self.to.external)) == has(self.target.pods)"
                    message: target and to are both pods, or both components
                  - rule: "!has(self.shape) || !has(self.direction)"
                    message: a shape cuts both directions, so it takes no direction
                  - rule: "!has(self.network) || !has(self.network.oncePerPacket) || (has(self.to) && has(self.to.pods))"
                    message: oncePerPacket needs to.pods
                  - rule: "!(has(self.direction) || has(self.ports) || has(self.protocol)) || (self.action in ['Partition', 'Network'] && has(self.target.pods))"
                    message: direction, ports and protocol belong to Partition and Network with target.pods
                  - rule: "!has(self.openedBy) || (self.action in ['Partition', 'Network'] && has(self.target.pods) && !has(self.shape))"
                    message: openedBy belongs to Partition and Network with target.pods and without a shape. For components, use oneWay
                  - rule: "!has(self.openedBy) || !has(self.network) || !has(self.network.oncePerPacket)"
                    message: give either openedBy or oncePerPacket
                  - rule: "!has(self.network) || !has(self.network.resetPercent) || (has(self.target) && has(self.target.pods))"
                    message: resetPercent is for pods
                  - rule: "!has(self.direction) || !self.oneWay"
                    message: give either direction or oneWay
                  - rule: "!has(self.network) || !has(self.network.reorderPercent) || (has(self.target) && has(self.target.pods))"
                    message: reorderPercent is for pods. Between components TCP restores the order, which takes time, so use jitter
                  - rule: "!has(self.network) || (has(self.target) && has(self.target.pods)) || !(has(self.network.duplicatePercent) || has(self.network.corruptPercent) || has(self.network.correlationPercent) || has(self.network.reorderGap))"
                    message: duplicatePercent, corruptPercent, correlationPercent and reorderGap are for pods
                  - rule: "!has(self.network) || !has(self.network.reorderPercent) || self.network.delay > duration('0s')"
                    message: reorderPercent needs a delay, which these packets skip
                  - rule: "!has(self.clock) || !has(self.target) || (has(self.target.pods) ? self.clock.driftPercent == 0.0 : !has(self.clock.clockIds))"
                    message: driftPercent is for components, and clockIds is for pods
