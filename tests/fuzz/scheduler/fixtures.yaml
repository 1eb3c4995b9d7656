# The objects that all scenarios share, by resource. They stay on the peer.
namespaces:
- {apiVersion: v1, kind: Namespace, metadata: {name: fuzz-a, labels: {team: a}}}
- {apiVersion: v1, kind: Namespace, metadata: {name: fuzz-b, labels: {team: b}}}
- {apiVersion: v1, kind: Namespace, metadata: {name: fuzz-control}}
serviceaccounts:
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: fuzz-a}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: fuzz-b}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: fuzz-control}}
services:
- {apiVersion: v1, kind: Service, metadata: {name: web, namespace: fuzz-a}, spec: {clusterIP: None, selector: {app: web}}}
replicasets.apps:
- apiVersion: apps/v1
  kind: ReplicaSet
  metadata: {name: owner, namespace: fuzz-a}
  spec:
    selector: {matchLabels: {revision: "1"}}
    template: {metadata: {labels: {revision: "1"}}, spec: {containers: [{name: c, image: small}]}}
runtimeclasses.node.k8s.io:
- {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: fuzz}, handler: fuzz, overhead: {podFixed: {cpu: 150m}}}
priorityclasses.scheduling.k8s.io:
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: fuzz-0}, value: -10}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: fuzz-1}, value: 0}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: fuzz-2}, value: 10}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: fuzz-3}, value: 20}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: fuzz-4}, value: 30}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: fuzz-5}, value: 1000}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: fuzz-never}, value: 2000, preemptionPolicy: Never}
storageclasses.storage.k8s.io:
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: static}, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer}
- apiVersion: storage.k8s.io/v1
  kind: StorageClass
  metadata: {name: dynamic}
  provisioner: fuzz.example.com
  volumeBindingMode: WaitForFirstConsumer
  allowedTopologies: [{matchLabelExpressions: [{key: topology.kubernetes.io/zone, values: [a, b]}]}]
csidrivers.storage.k8s.io:
- {apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: fuzz.example.com}, spec: {storageCapacity: true}}
csistoragecapacities.storage.k8s.io:
- {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: all, namespace: fuzz-a}, storageClassName: dynamic, nodeTopology: {}, capacity: 1Ti, maximumVolumeSize: 5Gi}
- {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: ssd, namespace: fuzz-a}, storageClassName: dynamic, nodeTopology: {matchLabels: {disk: ssd}}, capacity: 1Ti}
# Bindings and evictions are refused while the ConfigMap exists.
validatingadmissionpolicies.admissionregistration.k8s.io:
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicy
  metadata: {name: fuzz-scheduler}
  spec:
    paramKind: {apiVersion: v1, kind: ConfigMap}
    matchConstraints:
      namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: In, values: [fuzz-a, fuzz-b]}]}
      resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods/binding]}
      - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods]}
    validations: [{expression: "false", message: refused by the scenario}]
validatingadmissionpolicybindings.admissionregistration.k8s.io:
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicyBinding
  metadata: {name: fuzz-scheduler}
  spec:
    policyName: fuzz-scheduler
    validationActions: [Deny]
    paramRef: {name: refuse, namespace: fuzz-control, parameterNotFoundAction: Allow}
