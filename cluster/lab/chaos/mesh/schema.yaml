# The fields of each kind's spec. `definitions.py` combines them into CustomResourceDefinitions.
parts:
- &text {type: string}
- &texts {type: object, additionalProperties: *text}
- &list {type: array, maxItems: 1000, items: *text}
- &natural {type: integer, minimum: 0}
- &positive {type: integer, minimum: 1}
- &duration {type: string, description: "A Go duration, such as 30s or 1h30m."}
- &percent {type: string, pattern: '^([0-9]+\.?[0-9]*|\.[0-9]+)?$', description: A percentage in quotes.}
- &pairs {type: array, items: {type: array, items: *text}}
- &noText {type: string, x-kubernetes-validations: [{rule: "self == ''", message: raykube does not support this field}]}
- &device {type: string, x-kubernetes-validations: [{rule: "self == '' || self == 'eth0'", message: raykube supports only the device eth0}]}
- &pods
  mode: {type: string, enum: [one, all, fixed, fixed-percent, random-max-percent]}
  value: {type: string, description: The number or percentage of pods for the mode.}
  selector:
    type: object
    properties:
      namespaces: {<<: *list, description: The default is the object's namespace.}
      labelSelectors: *texts
      expressionSelectors:
        type: array
        items:
          type: object
          required: [key, operator]
          properties:
            key: *text
            operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
            values: *list
      annotationSelectors: *texts
      fieldSelectors: *texts
      nodes: *list
      nodeSelectors: *texts
      podPhaseSelectors: {type: array, items: {type: string, enum: [Pending, Running, Succeeded, Failed, Unknown]}}
      pods: {type: object, additionalProperties: *list, description: Pod names by namespace. They replace all other criteria.}
- &chaos
  <<: *pods
  duration: *duration
  remoteCluster: *noText
- &containers
  <<: *chaos
  containerNames: *list
- &time {type: object, required: [sec, nsec], properties: {sec: {type: integer}, nsec: {type: integer}}}

unsupported: &unsupported
  type: object
  x-kubernetes-preserve-unknown-fields: true
  x-kubernetes-validations: [{rule: "false", message: raykube does not support this field}]

PodChaos:
  required: [action, mode, selector]
  properties:
    <<: *containers
    action: {type: string, enum: [pod-kill, pod-failure, container-kill]}
    gracePeriod: *natural

NetworkChaos:
  required: [action, mode, selector]
  properties:
    <<: *chaos
    action: {type: string, enum: [netem, delay, loss, duplicate, corrupt, partition, bandwidth]}
    direction: {type: string, enum: [to, from, both], default: to}
    target: {type: object, required: [mode, selector], properties: *pods}
    externalTargets: *list
    device: *device
    targetDevice: *device
    delay:
      type: object
      required: [latency]
      properties:
        latency: *duration
        jitter: *duration
        correlation: *percent
        reorder: {type: object, required: [reorder], properties: {reorder: *percent, correlation: *percent, gap: *natural}}
    loss: {type: object, required: [loss], properties: {loss: *percent, correlation: *percent}}
    duplicate: {type: object, required: [duplicate], properties: {duplicate: *percent, correlation: *percent}}
    corrupt: {type: object, required: [corrupt], properties: {corrupt: *percent, correlation: *percent}}
    rate: {type: object, required: [rate], properties: {rate: *text}}
    bandwidth:
      type: object
      required: [rate]
      properties: {rate: *text, limit: *positive, buffer: *positive, peakrate: *natural, minburst: *natural}

StressChaos:
  required: [mode, selector]
  properties:
    <<: *containers
    stressngStressors: *noText
    stressors:
      type: object
      properties:
        cpu:
          type: object
          required: [workers]
          properties: {workers: *positive, load: {type: integer, minimum: 0, maximum: 100}, options: *list}
        memory:
          type: object
          required: [workers, size]
          properties:
            workers: *positive
            size: {type: string, description: "Such as 256MB, 1GiB or 50%."}
            oomScoreAdj: {type: integer, minimum: -1000, maximum: 1000}
            options: *list

IOChaos:
  required: [action, mode, selector, volumePath]
  properties:
    <<: *containers
    action: {type: string, enum: [latency, fault, attrOverride, mistake]}
    volumePath: *text
    path: *text
    methods: *list
    percent: {type: integer, minimum: 0, maximum: 100, default: 100}
    delay: *duration
    errno: *natural
    attr:
      type: object
      properties:
        {ino: *natural, size: *natural, blocks: *natural, atime: *time, mtime: *time, ctime: *time,
         kind: *text, perm: *natural, nlink: *natural, uid: *natural, gid: *natural, rdev: *natural}
    mistake:
      type: object
      properties:
        filling: {type: string, enum: [zero, random]}
        maxOccurrences: *positive
        maxLength: *positive

TimeChaos:
  required: [mode, selector, timeOffset]
  properties:
    <<: *containers
    timeOffset: *duration
    clockIds: *list

DNSChaos:
  required: [action, mode, selector]
  properties:
    <<: *chaos
    action: {type: string, enum: [error, random]}
    patterns: *list
    containerNames:
      <<: *list
      x-kubernetes-validations: [{rule: size(self) == 0, message: "DNS faults affect the whole pod in raykube, so remove this field"}]

HTTPChaos:
  required: [mode, selector, target, port]
  properties:
    <<: *chaos
    target: {type: string, enum: [Request, Response]}
    port: {type: integer, minimum: 1, maximum: 65535}
    path: *text
    method: *text
    code: {type: integer}
    request_headers: *texts
    response_headers: *texts
    abort: {type: boolean}
    delay: *duration
    replace:
      type: object
      properties:
        {path: *text, method: *text, code: {type: integer}, body: {type: string, format: byte}, queries: *texts, headers: *texts}
    patch:
      type: object
      properties:
        body: {type: object, required: [type, value], properties: {type: {type: string, enum: [JSON]}, value: *text}}
        queries: *pairs
        headers: *pairs
    tls: *unsupported

StatusCheck:
  required: [http]
  properties:
    type: {type: string, enum: [HTTP], default: HTTP}
    mode: {type: string, enum: [Synchronous, Continuous], default: Synchronous}
    duration: *duration
    timeoutSeconds: {<<: *positive, default: 1}
    intervalSeconds: {<<: *positive, default: 10}
    failureThreshold: {<<: *positive, default: 3}
    successThreshold: {<<: *positive, default: 1}
    recordsHistoryLimit: *positive
    http:
      type: object
      required: [url, criteria]
      properties:
        url: *text
        method: {type: string, enum: [GET, POST], default: GET}
        headers: {type: object, additionalProperties: *list}
        body: *text
        criteria:
          type: object
          required: [statusCode]
          properties:
            statusCode: {type: string, pattern: '^[1-5][0-9]{2}(-[1-5][0-9]{2})?$', description: "A status or a range: 200-299."}

Schedule:
  required: [schedule, type]
  properties:
    schedule: {type: string, description: "A cron expression, or @every DURATION."}
    concurrencyPolicy: {type: string, enum: [Forbid, Allow], default: Forbid}
    historyLimit: *positive
    startingDeadlineSeconds: {<<: *positive, nullable: true}

Template:
  required: [name, templateType]
  properties:
    name: {type: string, minLength: 1}
    deadline: *duration
    children: *list
    abortWithStatusCheck: {type: boolean}
    task: *unsupported
    conditionalBranches:
      type: array
      items: {type: object, x-kubernetes-preserve-unknown-fields: true}
      x-kubernetes-validations: [{rule: size(self) == 0, message: raykube does not support this field}]
