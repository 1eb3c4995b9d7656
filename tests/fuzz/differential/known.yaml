# The documented differences from kube-apiserver 1.36. Each name is a row of the table in
# docs/api-server.md. The other values are regular expressions that must match the whole text of a
# difference. `change` is the body, or for an update the merge patch that has the same effect.
# `sent` lists the values in `change` of the last field in `place`.
# A scenario stops after a difference in state, unless the entry has `continues`.
- name: null fields
  kind: (?!Widget|Gadget).*
  aspect: object
  ours: <absent>|\[\]
  peer: "null"
  continues: true
- name: status of malformed patches
  verb: apply
  aspect: status
  ours: 400 failed to create typed patch object .*
  peer: 500 failed to ((create typed (patch|live)|convert new( typed)?) object|create manager for) .*
- name: status of malformed patches
  verb: apply
  aspect: status
  place: (409|422), peer 500
  peer: "500 failed to create typed patch object .*: (expected |duplicate entries|element \\d+:).*"
- name: status of malformed patches
  verb: strategic-patch
  aspect: status
  place: 422, peer 500
  peer: 500 .*(does not contain declared merge key|doesn't match \$setElementOrder|list element types|expected a map\[string\]).*
- name: zero values in pod templates
  aspect: object
  place: .*\.(resourceFieldRef\.divisor|iscsi\.lun)
  ours: <absent>
  peer: '"0"|0'
- name: status of malformed patches
  verb: apply
  aspect: status
  place: 400, peer 409
  ours: 400 failed to create typed patch object .*(parsing time|quantit|illegal base64|cannot unmarshal).*
- name: writes without a change
  aspect: write
  ours: "False"
  peer: "True"
  continues: true
- name: causes from admission
  kind: (Validating|Mutating)(AdmissionPolicy|WebhookConfiguration)
  aspect: cause
  place: .*[eE]xpression FieldValueInvalid \(only peer\)
  peer: .*(compilation failed|must evaluate to).*
- name: causes from admission
  kind: ResourceClaim(Template)?
  aspect: cause
  place: .*\.adminAccess FieldValueForbidden \(only peer\)
- name: defects of upstream
  kind: Widget
  place: spec\.ratio .*
  peer: .*factor MultipleOf declared for spec\.ratio must be positive.*
- name: defects of upstream
  kind: Widget
  verb: apply
  subresource: scale
  peer: "500 failed to .* convert CR to an invalid group/version: autoscaling/v1"
- name: annotations of autoscaling/v1
  kind: HorizontalPodAutoscaler
  subresource: status
  aspect: object
  place: metadata\.annotations(\.autoscaling\.alpha\.kubernetes\.io/current-metrics)?
  ours: <absent>
  peer: '(\{"autoscaling.alpha.kubernetes.io/current-metrics": )?"\[\{[^]]*\}\]"\}?'
- name: credentials
  kind: CertificateSigningRequest
  aspect: object
  place: spec\.(username|uid|groups(\[\d+\])?|extra(\..*)?)
  continues: true
- name: reviews
  kind: .*Review
  aspect: managedFields
  place: all
  ours: <absent>
- name: reviews
  kind: TokenReview
  aspect: object
  place: status\..*
  body: '.*"status": \{".*'
- name: lists without keys
  aspect: managedFields
  place: all
  peer: <absent>
  stored: '.*"(conditions|secrets|items|ports)": \[(\{[^{}]*\}, )*\{(?![^{}]*"(type|name|port)": ["\d])[^{}]*\}.*'
- name: lists without keys
  aspect: managedFields
  place: all
  peer: <absent>
  body: '.*((conditions|secrets|items|ports)(/-|/\d)?"(, "value")?: \[?(\{[^{}]*\}, )*\{(?![^{}]*"(type|name|port)": ("[^"]|\d))|"remove", "path": "[^"]*/\d/(name|type|port)"|(secrets|conditions|ports)/[-\d](/name|/type|/port)?", "value": (null|"")).*'
- name: empty values
  kind: ResourceClaimTemplate
  aspect: cause|outcome
  place: spec\.metadata\.(finalizers|ownerReferences) .*
  body: '.*(finalizers|ownerReferences)"(, "value")?: \[\].*'
- name: microsecond timestamps
  kind: Lease|Event
  aspect: outcome|status|cause
  peer: .*parsing time "[^"]*" as "2006-01-02T15:04:05\.000000Z07:00".*
- name: generateName
  verb: (?!create).*
  aspect: outcome|cause
  place: metadata\.generateName (\(200, peer 422\)|FieldValueInvalid \(only peer\))
  stored: '.*"metadata": \{"name": "[^"]*", "generateName": "(?!(a|b|web)").*'
- name: generateName
  kind: CustomResourceDefinition|APIService
  aspect: outcome|cause
  place: metadata\.generateName (\(201, peer 422\)|FieldValueInvalid \(only peer\))
- name: defects of upstream
  kind: .*WebhookConfiguration|CustomResourceDefinition
  aspect: cause
  place: .*[cC]lientConfig\.service\.name(space)? FieldValueRequired .*
- name: defects of upstream
  kind: ReplicationController
  verb: (?!create).*
  aspect: warning
  place: spec\.template\..*
- name: empty values
  kind: NetworkPolicy|.*WebhookConfiguration
  aspect: object
  place: metadata\.generation
  change: '.*(: \[\]|: \{\}|caBundle"(, "value")?: "").*'
- name: empty values
  kind: ResourceSlice
  aspect: cause|outcome
  place: spec .*
  peer: .*only one of `sharedCounters` or `devices` is allowed.*
  body: '.*(sharedCounters|devices)"(, "value")?: \[\].*'
- name: defects of upstream
  kind: Node
  aspect: outcome|cause
  verb: (?!create).*
  place: metadata\.nodeSwapStatus\.capacity (\(200, peer 422\)|FieldValueInvalid \(only peer\))
- name: defects of upstream
  kind: Service
  aspect: status
  place: 422, peer 500
  peer: "500 .*(duplicate nodePort: |failed to allocate requested HealthCheck NodePort).*"
- name: defects of upstream
  kind: Service
  aspect: object
  place: spec\.internalTrafficPolicy
  ours: <absent>
  stored: '.*"type": "ExternalName".*'
- name: defects of upstream
  kind: Service
  aspect: managedFields
  place: spec\.internalTrafficPolicy
  stored: '.*"type": "ExternalName".*'
- name: defects of upstream
  kind: PersistentVolume|VolumeAttachment
  aspect: cause|outcome
  place: .*\.flexVolume (FieldValueForbidden \(only ours\)|\(422, peer 20.\))
  ours: .*may not specify more than 1 volume type.*
- name: follow-up causes
  aspect: cause
  place: (status\.(host|pod)IPs|spec\.(podCIDRs|clusterIPs)) InternalError \(only peer\)
- name: follow-up causes
  kind: Widget
  aspect: cause
  place: \.(spec|status)\.(replicas|selector) FieldValueInvalid \(only peer\)
  peer: .*accessor error.*
- name: defects of upstream
  verb: delete
  url: .*propagationPolicy=Background.*
  place: metadata\.finalizers
  ours: <absent>
  peer: '\["(orphan|foregroundDeletion)"\]'
- name: defects of upstream
  subresource: scale
  aspect: managedFields
  place: repeated manager
  peer: "True"
- name: defects of upstream
  kind: StatefulSet
  aspect: cause
  place: spec\.template\.spec\.volumes\[\d\]\.(name|persistentVolumeClaim\.claimName) .*
  ours: .*volumes\[\d\]\.(name|persistentVolumeClaim\.claimName).*
  peer: .*volumes\[\d\]\.(name|persistentVolumeClaim\.claimName).*
- name: status of malformed patches
  verb: strategic-patch
  body: '.*\{"\$patch": "replace"\}\].*'
  peer: 500 The order in patch list.*
- name: annotations of autoscaling/v1
  kind: HorizontalPodAutoscaler
  aspect: managedFields
  place: metadata\.annotations(\.autoscaling\.alpha\.kubernetes\.io/current-metrics)?
  body: .*currentCPUUtilizationPercentage.*
- name: follow-up causes
  kind: Gadget
  aspect: cause
  place: <nil> FieldValueInvalid \(only peer\)
  ours: .*spec\.source in body must be of type object.*
- name: empty values
  kind: ConfigMap|Secret
  aspect: outcome|cause
  place: (binaryD|d)ata .*
  peer: .*field is immutable when `immutable` is set.*
  body: '.*ata"(, "value")?: \{\}.*'
- name: empty values
  kind: Pod
  peer: 403 .*Pod Overhead set without corresponding RuntimeClass.*
  body: '.*"overhead": \{\}.*'
- name: empty values
  kind: HorizontalPodAutoscaler|LimitRange
  aspect: managedFields
  place: status\.currentMetrics|spec\.limits
  sent: '\[\[\]\]'
- name: empty values
  aspect: managedFields
  place: (.*\.)?(ports|endpoints|rules|drivers|topologyKeys|limits)
  kind: EndpointSlice|(Cluster)?Role|CSINode|LimitRange
  stored: '.*"(ports|endpoints|rules|drivers|topologyKeys|limits)": null.*'
- name: empty values
  kind: ResourceClaim(Template)?
  aspect: managedFields
  place: all|spec\.(spec\.)?devices\.requests
  ours: <absent>
  body: '.*requests"(, "value")?: \[\].*'
- name: empty values
  kind: ResourceSlice
  aspect: managedFields
  place: spec\.(devices|sharedCounters)
  sent: '\[.*\[\].*\]'
- name: empty values
  aspect: cause|outcome
  place: .*spec\.resources\.claims .*
  peer: .*claims may not be set for Resources at pod-level.*
  body: '.*claims"(, "value")?: \[\].*'
- name: empty values
  kind: Job
  subresource: status
  verb: apply
  peer: '409 Apply failed with 1 conflict: .*\.status\.conditions'
  stored: '.*"last(Probe|Transition)Time": null.*'
- name: lists without keys
  kind: Widget|Gadget
  aspect: managedFields
  place: all
  peer: <absent>
  body: '.*(finalizers"(, "value")?: \[("[^"]*"), \3\]|"uid": ("[^"]*").*"uid": \4|status"(, "value")?: ["\dt\[]).*'
- name: lists without keys
  kind: Widget|Gadget
  verb: apply
  peer: '500 (errors: )?(\.spec\.template)?\.metadata\.(ownerReferences|finalizers): duplicate entries for key .*'
- name: status of malformed patches
  verb: apply
  aspect: status
  ours: 400 (the name of the object .* was undeterminable.*|metadata must be an object)
  peer: "500 failed to create typed patch object .*"
- name: status of malformed patches
  kind: Gadget
  aspect: cause|status
  ours: '422 .*spec\.template\.metadata: Invalid value: .*cannot unmarshal.*'
  peer: .*cannot unmarshal .* (ObjectMeta|v1\.ObjectMeta).*
- name: ignored values
  kind: DaemonSet
  peer: '.*strconv\.ParseInt: parsing "[^"]*": (invalid syntax|value out of range)'
  body: .*deprecated\.daemonset\.template\.generation.*
- name: ignored values
  kind: ValidatingAdmissionPolicy
  subresource: status
  place: status\.typeChecking\.expressionWarnings\[\d\]\.fieldRef .*
  peer: .*invalid JSONPath.*
- name: follow-up causes
  kind: Widget|Gadget
  aspect: cause
  place: \S* FieldValue(NotSupported|Invalid) \(only peer\)
  ours: .* in body must be of type (string|object).*
  peer: '.*(Unsupported value: [^"]|must be an object for an array of list-type map).*'
- name: follow-up causes
  kind: CustomResourceDefinition
  aspect: cause
  place: \S*openAPIV3Schema\S* \S* \(only ours\)
  peer: .*( is not supported|must be true or undefined|items must be a schema object).*
- name: follow-up causes
  kind: Service
  aspect: cause
  place: spec\.clusterIPs(\[\d\])? FieldValueInvalid .*
  ours: '.*spec\.clusterIPs\[1\]: Invalid value: "None".*'
- name: defects of upstream
  kind: Widget|Gadget
  aspect: outcome|cause
  place: (spec\.(ip|data|since)|<nil>) (\(422, peer 20.\)|\w+ \(only ours\))
  ours: '.*spec\.(ip|data|since) in body must be of type string: "array".*'
- name: defects of upstream
  kind: Pod
  aspect: object
  place: status\.qosClass
  verb: create|apply
  stored: "null"
  body: .*"qosClass".*
- name: defects of upstream
  kind: CronJob
  subresource: status
  aspect: outcome|cause
  place: metadata\.finalizers\[\d\] (\(422, peer 200\)|FieldValueInvalid \(only ours\))
- name: defects of upstream
  kind: ResourceSlice
  aspect: object
  place: metadata\.generation
  body: .*["/](ints|bools|strings|versions|nodeAllocatableResourceMappings)".*
- name: OpenShift
  kind: Pod
  aspect: object
  place: spec\.volumes\[\d\]\.projected\.sources
  peer: .*"openshift-service-ca\.crt".*
- name: empty values
  kind: EndpointSlice|(Cluster)?Role|CSINode|LimitRange|(Cron)?Job
  verb: apply
  place: .*\.(ports|endpoints|rules|drivers|limits) FieldManagerConflict \(only peer\)|.*, peer 409\)?
  body: '.*"(ports|endpoints|rules|drivers|limits)": \[\].*'
  peer: '409 .*\.(ports|endpoints|rules|drivers|limits)\b.*'
  stored: '.*"(ports|endpoints|rules|drivers|limits)": null.*'
- name: status of malformed patches
  verb: apply
  aspect: status
  place: 400, peer 409
  ours: 400 the name of the object .*
- name: defects of upstream
  kind: EndpointSlice
  aspect: object
  place: metadata\.generation
  body: .*deprecatedTopology.*
- name: defects of upstream
  verb: apply
  body: '\{"apiVersion": "[^"]*", "kind": "\w*"(?!, "metadata").*'
  peer: 400 the name of the object .* was undeterminable.*
- name: defects of upstream
  kind: Pod
  subresource: resize
  aspect: cause
  place: spec FieldValueInvalid \(only peer\)
  peer: .*Pod QOS Class may not change.*
  ours: '.*spec\.resources\.((requests|limits)\[[^]]*\]: Unsupported value|claims: Forbidden|requests: Forbidden: pod-level).*'
- name: defects of upstream
  kind: Widget|Gadget
  verb: apply
  subresource: status
  aspect: outcome
  ours: '422 \[?status: Invalid value: null: .*'
  body: '.*"status": null.*'
- name: defects of upstream
  verb: apply
  subresource: scale
  aspect: managedFields|write
  place: spec\.replicas|new resourceVersion
  ours: <absent>|True
  body: '.*"spec": \{\}.*'
- name: follow-up causes
  kind: Node|Pod
  aspect: cause
  place: (spec\.podCIDRs|status\.(host|pod)IPs) FieldValueInvalid \(only peer\)
  ours: .*(podCIDRs|IPs)\[\d\][^]]*must be a valid (CIDR value|IP address).*
  peer: .*may specify no more than one (CIDR|IP) for each IP family.*
- name: empty values
  kind: (?!Widget|Gadget).*
  aspect: cause|outcome
  place: (.*\.)?spec\.ephemeralContainers\[\d\]\.resources (\(20., peer 422\)|FieldValueForbidden \(only peer\))
  body: '.*"(requests|limits|claims)": (\{\}|\[\]).*'
- name: follow-up causes
  kind: CustomResourceDefinition
  aspect: cause
  place: \S*\.(rule|messageExpression) FieldValueInvalid \(only ours\)
  peer: .*x-kubernetes-validations\[\d\]\.(reason|fieldPath|message):.*
- name: follow-up causes
  kind: Service
  aspect: cause
  ours: .*name or generateName is required.*
  peer: '.*spec\.parentRef\.name: Required value'
- name: ignored values
  kind: CustomResourceDefinition
  aspect: status
  ours: 422 .*(definitions|dependencies|patternProperties|additionalItems) is not supported.*
  peer: 400 .*cannot unmarshal .*(definitions|dependencies|patternProperties|additionalItems).*
- name: reviews
  kind: TokenReview
  aspect: object
  place: status\..*
  body: '.*"token": " ".*'
- name: defects of upstream
  kind: Pod
  aspect: object
  place: status\.qosClass
  peer: '"BestEffort"'
  body: '.*"resources": \{("(claims|limits|requests)": (\{\}|\[\])(, )?)*\}.*'
- name: defects of upstream
  kind: Service
  aspect: write
  body: .*internalTrafficPolicy.*
  stored: '.*"type": "ExternalName".*'
- name: defects of upstream
  kind: Service
  aspect: cause|outcome
  place: \.spec\.internalTrafficPolicy (FieldManagerConflict \(only ours\)|\(409, peer 200\))
  stored: '.*"type": "ExternalName".*'
- name: defects of upstream
  kind: Pod
  aspect: status
  ours: 403 .*RuntimeClass "[^"]*" not found
  peer: 500 invalid resource name .*
- name: pruning across versions
  kind: Gadget
  verb: apply
  aspect: object|managedFields
  place: spec\.groups\..*\.(weight|members.*)
  peer: 5|<absent>
  stored: '(?=.*"apiVersion": "[^"]*/v1", "fieldsType")(?=.*"apiVersion": "[^"]*/v2", "fieldsType").*'
- name: empty values
  kind: Gadget
  verb: apply
  place: metadata\.generation
  body: '.*("anything": null|"template": \{.*"metadata": \{.*: (\[\]|\{\}|""|null)).*'
- name: empty values
  kind: Node
  aspect: managedFields
  place: status\.allocatable(\..*)?
  change: '.*("allocatable": \{("[^"]*": null(, )?)*\}|allocatable", "value": \{\}|"remove", "path": "/status/allocatable/).*'
- name: empty values
  kind: Secret
  place: data \(200, peer 422\)
  stored: '.*"immutable": true, "data": \{[^}]*": "".*'
  change: '.*("data": \{[^}]*": null|/data/[^"]*", "value": null).*'
- name: lists without keys
  kind: Widget
  subresource: status
  aspect: managedFields
  place: all
  peer: <absent>
  change: '.*("spec": \{|/spec).*("text"|[ \[](7|true)\b|[ \[]null[],]).*'
- name: empty values
  kind: (?!Widget|Gadget).*
  aspect: managedFields
  ours: (alpha|beta|gamma) (Update|Apply) .*
  peer: (alpha|beta|gamma) Update .*
  sent: '\[.*(\[\]|\{\}).*\]'
- name: defects of upstream
  kind: Pod
  subresource: resize
  aspect: cause
  place: spec (FieldValueForbidden \(only ours\)|FieldValueInvalid \(only peer\))
  peer: .*Pod QOS Class may not change.*
  change: '.*("spec": \{("\w+": [^{]*)?"resources"|"/spec/resources", "value"): \{("(claims|limits|requests)": (\{\}|\[\])(, )?)*\}.*'
- name: status of malformed patches
  aspect: status
  place: 400, peer 4(22|09)
  ours: 400 .*cannot unmarshal \w+ into Go struct field (ControllerRevision\.data|OpaqueDeviceConfiguration\.\S*parameters)\b.*
- name: defects of upstream
  kind: (?!Widget|Gadget).*
  aspect: managedFields
  ours: (alpha|beta|gamma) (Update|Apply) .*
  peer: (alpha|beta|gamma) Update .*
  sent: '\[\[.*: "(0\.5|1024Mi)".*\]\]'
- name: defects of upstream
  verb: apply
  subresource: scale
  aspect: cause|outcome
  place: \.status\.(selector|replicas) (FieldManagerConflict \(only peer\)|\(200, peer 409\))
  peer: 409 .*"before-first-apply".*
- name: ignored values
  kind: CustomResourceDefinition
  aspect: cause
  place: \S*\.(definitions|dependencies|patternProperties|additionalItems)[.\[]\S* \w+ \(only peer\)
  ours: .*(definitions|dependencies|patternProperties|additionalItems) is not supported.*
- name: defects of upstream
  verb: strategic-patch
  body: '.*"(finalizers|podCIDRs)": \[[^]]*null.*'
  peer: '500 list element types are not identical: .*<nil>.*'
- name: empty values
  kind: ConfigMap|Secret
  aspect: managedFields
  place: (binaryD|d)ata\.[^.]*
  sent: '\[null\]'
  stored: '.*ata": \{[^}]*": "".*'
- name: empty values
  kind: Pod
  subresource: resize
  aspect: managedFields
  peer: <absent>
  sent: '\[(.*, )?\[\](, .*)?\]'
- name: empty values
  kind: Pod
  subresource: resize
  aspect: cause
  place: spec FieldValueInvalid \(only peer\)
  peer: .*Pod QOS Class may not change.*
  body: '.*\], "resources": \{\}.*'
- name: lists without keys
  kind: Widget
  subresource: ""
  aspect: managedFields
  place: all
  peer: <absent>
  body: '.*"/status/replicas", "value": "text".*'
- name: lists without keys
  kind: Widget|Gadget
  aspect: managedFields
  place: all
  peer: <absent>
  body: '.*"replace", "path": "[^"]*/ownerReferences/\d/uid".*'
- name: status of malformed patches
  kind: ControllerRevision
  verb: strategic-patch
  aspect: status
  place: 422, peer 500
  peer: 500 unable to find api field in struct RawExtension .*
