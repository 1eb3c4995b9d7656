# Valid objects that the fuzzer mutates, by resource. NAME is replaced with the object's name.
# A resource without an entry starts from an empty object.
_parts:
  - &container {name: a, image: a.invalid/b}
  - &full_container
    name: web
    image: a.invalid/b:1
    env: [{name: A, value: a}, {name: B, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
    ports: [{containerPort: 80, name: web}]
    resources: {requests: {cpu: 100m}, limits: {memory: 1Gi}}
    volumeMounts: [{name: a, mountPath: /a}]
    readinessProbe: {httpGet: {port: 80}}
    securityContext: {}
  - &pod {containers: [*container]}
  - &full_pod
    containers: [*full_container]
    initContainers: [*container]
    volumes: [{name: a, emptyDir: {}}, {name: b, projected: {sources: [{configMap: {name: a}}]}}]
    securityContext: {}
    affinity: {}
  - &selector {matchLabels: {app: x}}
  - &template {metadata: {labels: {app: x}}, spec: *pod}
  - &workload {selector: *selector, template: *template}
  - &job {template: {spec: {containers: [*container], restartPolicy: Never}}}
  - &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  - &rule {apiGroups: [unused.invalid], apiVersions: [v1], operations: [CREATE], resources: [as]}
  - &webhook
    name: a.ex.test
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {name: absent, namespace: NAME}}
    rules: [*rule]
  - &role {rules: [{apiGroups: [unused.invalid], resources: [as], verbs: [get]}]}
  - &binding
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: NAME}
    subjects: [{kind: User, name: NAME}]
  - &devices {devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}
  - &access {resourceAttributes: {verb: get, group: unused.invalid, resource: as}}
v1/pods:
  - spec: *pod
  - spec: *full_pod
  - spec: {containers: [*container], schedulingGates: [{name: a}]}
v1/podtemplates: [{template: *template}, {template: {spec: *full_pod}}]
v1/configmaps: [{data: {a: b}}]
v1/secrets:
  - data: {a: YQ==}
  - {type: kubernetes.io/basic-auth, stringData: {username: a}}
v1/services:
  - spec: {ports: [{port: 80}], selector: {app: x}}
  - spec: {type: NodePort, ports: [{name: a, port: 80}, {name: b, port: 443}]}
  - spec: {type: LoadBalancer, ports: [{port: 80}]}
  - spec: {type: ExternalName, externalName: a.invalid}
  - spec: {clusterIP: None}
v1/endpoints: [{subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}]
v1/events: [{involvedObject: {kind: Pod, name: a, namespace: NAMESPACE}, reason: Because}]
v1/limitranges: [{spec: {limits: [{type: Container, max: {cpu: "2"}}]}}]
v1/resourcequotas: [{spec: {hard: {pods: "2"}}}]
v1/nodes: [{spec: {}}]
v1/persistentvolumeclaims: [{spec: *claim}]
v1/persistentvolumes:
  - spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /a}}
  - spec:
      accessModes: [ReadWriteOnce]
      capacity: {storage: 1Gi}
      csi: {driver: a.invalid, volumeHandle: a}
v1/replicationcontrollers: [{spec: {selector: {app: x}, template: *template}}]
apps/v1/controllerrevisions: [{revision: 1, data: {a: 1}}]
apps/v1/daemonsets: [{spec: *workload}]
apps/v1/deployments:
  - spec: *workload
  - spec: {selector: *selector, template: {metadata: {labels: {app: x}}, spec: *full_pod}}
apps/v1/replicasets: [{spec: *workload}]
apps/v1/statefulsets:
  - spec: *workload
  - spec: {<<: *workload, volumeClaimTemplates: [{metadata: {name: a}, spec: *claim}]}
autoscaling/v1/horizontalpodautoscalers:
  - spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}
autoscaling/v2/horizontalpodautoscalers:
  - spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}
batch/v1/jobs:
  - spec: *job
  - spec: {<<: *job, completionMode: Indexed, completions: 3, suspend: true}
batch/v1/cronjobs: [{spec: {schedule: "@daily", jobTemplate: {spec: *job}}}]
certificates.k8s.io/v1/certificatesigningrequests:
  - spec: {request: REQUEST, signerName: ex.test/a, usages: [client auth]}
coordination.k8s.io/v1/leases: [{spec: {holderIdentity: a}}]
discovery.k8s.io/v1/endpointslices:
  - {addressType: IPv4, endpoints: [{addresses: [192.0.2.1]}], ports: [{port: 80}]}
events.k8s.io/v1/events:
  - eventTime: "2020-01-01T00:00:00.000000Z"
    regarding: {kind: Pod, name: a, namespace: NAMESPACE}
    reportingController: ex.test/a
    reportingInstance: a
    action: a
    reason: Because
    type: Normal
networking.k8s.io/v1/ingressclasses: [{spec: {controller: ex.test/a}}]
networking.k8s.io/v1/ingresses:
  - spec:
      rules:
        - host: a.invalid
          http:
            paths: [{path: /, pathType: Prefix, backend: {service: {name: a, port: {number: 80}}}}]
networking.k8s.io/v1/ipaddresses: [{spec: {parentRef: {group: ex.test, resource: as, name: a}}}]
networking.k8s.io/v1/networkpolicies:
  - spec: {podSelector: {}, ingress: [{from: [{podSelector: *selector}], ports: [{port: 80}]}]}
networking.k8s.io/v1/servicecidrs: [{spec: {cidrs: [192.0.2.0/24]}}]
node.k8s.io/v1/runtimeclasses: [{handler: a}]
policy/v1/poddisruptionbudgets: [{spec: {selector: *selector, minAvailable: 1}}]
rbac.authorization.k8s.io/v1/roles: [*role]
rbac.authorization.k8s.io/v1/clusterroles: [*role]
rbac.authorization.k8s.io/v1/rolebindings: [*binding]
rbac.authorization.k8s.io/v1/clusterrolebindings: [*binding]
resource.k8s.io/v1/deviceclasses: [{spec: {selectors: [{cel: {expression: "true"}}]}}]
resource.k8s.io/v1/resourceclaims: [{spec: *devices}]
resource.k8s.io/v1/resourceclaimtemplates: [{spec: {spec: *devices}}]
resource.k8s.io/v1/resourceslices:
  - spec:
      driver: a.invalid
      nodeName: a
      pool: {name: a, generation: 1, resourceSliceCount: 1}
      devices: [{name: a, attributes: {a: {int: 1}}}]
scheduling.k8s.io/v1/priorityclasses: [{value: 10}]
storage.k8s.io/v1/csidrivers: [{spec: {}}]
storage.k8s.io/v1/csinodes: [{spec: {drivers: [{name: a.invalid, nodeID: a}]}}]
storage.k8s.io/v1/csistoragecapacities: [{storageClassName: a, capacity: 1Gi}]
storage.k8s.io/v1/storageclasses: [{provisioner: a.invalid}]
storage.k8s.io/v1/volumeattachments:
  - spec: {attacher: a.invalid, nodeName: a, source: {persistentVolumeName: a}}
storage.k8s.io/v1/volumeattributesclasses: [{driverName: a.invalid, parameters: {a: b}}]
admissionregistration.k8s.io/v1/mutatingwebhookconfigurations: [{webhooks: [*webhook]}]
admissionregistration.k8s.io/v1/validatingwebhookconfigurations: [{webhooks: [*webhook]}]
admissionregistration.k8s.io/v1/validatingadmissionpolicies:
  - spec: {matchConstraints: {resourceRules: [*rule]}, validations: [{expression: "true"}]}
admissionregistration.k8s.io/v1/validatingadmissionpolicybindings:
  - spec: {policyName: NAME, validationActions: [Deny]}
admissionregistration.k8s.io/v1/mutatingadmissionpolicies:
  - spec:
      matchConstraints: {resourceRules: [*rule]}
      reinvocationPolicy: Never
      mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{}"}}]
admissionregistration.k8s.io/v1/mutatingadmissionpolicybindings: [{spec: {policyName: NAME}}]
apiextensions.k8s.io/v1/customresourcedefinitions:
  - metadata: {name: NAME.ex.test}
    spec:
      group: ex.test
      scope: Namespaced
      names: {plural: NAME, kind: Example}
      versions:
        - name: v1
          served: true
          storage: true
          schema: {openAPIV3Schema: {type: object, properties: {a: {type: string}}}}
apiregistration.k8s.io/v1/apiservices:
  - metadata: {name: v1.NAME.invalid}
    spec: {group: NAME.invalid, version: v1, groupPriorityMinimum: 100, versionPriority: 10}
flowcontrol.apiserver.k8s.io/v1/flowschemas:
  - spec:
      priorityLevelConfiguration: {name: a}
      rules:
        - subjects: [{kind: User, user: {name: NAME}}]
          nonResourceRules: [{verbs: [get], nonResourceURLs: [/a]}]
flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations:
  - spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}
authentication.k8s.io/v1/tokenreviews: [{spec: {token: a}}]
authorization.k8s.io/v1/subjectaccessreviews: [{metadata: {}, spec: {<<: *access, user: a}}]
authorization.k8s.io/v1/selfsubjectaccessreviews: [{metadata: {}, spec: *access}]
authorization.k8s.io/v1/localsubjectaccessreviews:
  - metadata: {}
    spec: {user: a, resourceAttributes: {verb: get, resource: as, namespace: NAMESPACE}}
