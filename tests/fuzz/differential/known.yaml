# The documented differences from kube-apiserver 1.36. Each name is a row of a table in
# docs/reference/differences.md. The other values are regular expressions that must match the whole text of a
# difference. `change` is the body, or for an update the merge patch that has the same effect.
# `sent` lists the values in `change` of the last field in `place`.
# A scenario stops after a difference in state, unless the entry has `continues`.
- name: accepted with a warning
  announced: "True"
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
- name: status of malformed patches
  verb: apply
  aspect: status
  place: 500, peer 409
  ours: 500 failed to create typed patch object .*(parsing time|quantit|illegal base64|cannot unmarshal).*
- name: status of malformed patches
  verb: strategic-patch
  body: '.*\{"\$patch": "replace"\}\].*'
  peer: 500 The order in patch list.*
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
- name: status of malformed patches
  verb: apply
  aspect: status
  place: 400, peer 409
  ours: 400 the name of the object .*
- name: status of malformed patches
  aspect: status
  place: 400, peer 4(22|09)
  ours: 400 .*cannot unmarshal \w+ into Go struct field (ControllerRevision\.data|OpaqueDeviceConfiguration\.\S*parameters)\b.*
- name: status of malformed patches
  verb: strategic-patch
  body: '.*"(finalizers|podCIDRs)": \[[^]]*null.*'
  peer: '500 list element types are not identical: .*<nil>.*'
- name: status of malformed patches
  kind: ControllerRevision
  verb: strategic-patch
  aspect: status
  place: 422, peer 500
  peer: 500 unable to find api field in struct RawExtension .*
- name: zero values in pod templates
  aspect: object
  place: .*\.(resourceFieldRef\.divisor|iscsi\.lun)
  ours: <absent>
  peer: '"0"|0'
- name: writes without a change
  # Users rewrite these objects to migrate their storage version or encryption key.
  url: (?!.*/(widgets|gadgets|secrets)/[^/]*(/status)?(\?|$)).*
  aspect: write
  ours: "False"
  peer: "True"
  continues: true
- name: writes without a change
  # The next write removes an empty metadata field that an apply has stored.
  kind: Widget|Gadget
  aspect: write
  stored: '.*"f:metadata": \{.*"f:(labels|annotations)": \{\}.*'
  ours: "False"
  peer: "True"
- name: writes without a change
  # Upstream stores a null value differently from the empty value that its responses show.
  kind: Secret
  aspect: write
  stored: '.*"data": \{[^}]*: "".*'
  ours: "False"
  peer: "True"
- name: writes without a change
  # Upstream stores empty metadata fields that it omits from its responses.
  kind: Widget|Gadget
  verb: apply
  aspect: write
  body: '.*"((ownerReferences|finalizers)": \[\]|(labels|annotations)": \{\}).*'
  ours: "False"
  peer: "True"
- name: custom resource validation
  kind: Widget
  place: spec\.ratio .*
  peer: .*factor MultipleOf declared for spec\.ratio must be positive.*
- name: custom resource validation
  kind: Widget|Gadget
  aspect: outcome|cause
  place: (spec\.(ip|data|since)|<nil>) (\(422, peer 20.\)|\w+ \(only ours\))
  ours: '.*spec\.(ip|data|since) in body must be of type string: "array".*'
- name: custom resource validation
  kind: Widget|Gadget
  verb: apply
  subresource: status
  aspect: outcome
  ours: '422 \[?status: Invalid value: null: .*'
  body: '.*"status": null.*'
- name: scale
  kind: Widget
  verb: apply
  subresource: scale
  peer: "500 failed to .* convert CR to an invalid group/version: autoscaling/v1"
- name: scale
  subresource: scale
  aspect: managedFields
  place: repeated manager
  peer: "True"
- name: scale
  verb: apply
  subresource: scale
  aspect: managedFields|write
  place: spec\.replicas|new resourceVersion
  ours: <absent>|True
  body: '.*"spec": \{\}.*'
- name: scale
  verb: apply
  subresource: scale
  aspect: cause|outcome
  place: \.status\.(selector|replicas) (FieldManagerConflict \(only peer\)|\(200, peer 409\))
  peer: 409 .*"before-first-apply".*
- name: annotations of autoscaling/v1
  kind: HorizontalPodAutoscaler
  subresource: status
  aspect: object
  place: metadata\.annotations(\.autoscaling\.alpha\.kubernetes\.io/current-metrics)?
  ours: <absent>
  peer: '(\{"autoscaling.alpha.kubernetes.io/current-metrics": )?"\[\{[^]]*\}\]"\}?'
- name: annotations of autoscaling/v1
  kind: HorizontalPodAutoscaler
  aspect: managedFields
  place: metadata\.annotations(\.autoscaling\.alpha\.kubernetes\.io/current-metrics)?
  body: .*currentCPUUtilizationPercentage.*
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
- name: reviews
  kind: TokenReview
  aspect: object
  place: status\..*
  body: '.*"token": " ".*'
- name: lists without keys
  aspect: managedFields
  place: all
  peer: <absent>
  stored: '.*"(conditions|secrets|items|ports)": \[(\{[^{}]*\}, )*\{(?![^{}]*"(type|name|port)": ["\d])[^{}]*\}.*'
- name: lists without keys
  aspect: managedFields
  place: all
  peer: <absent>
  body: '.*((conditions|secrets|items|ports)(/-|/\d)?"(, "value")?: \[?(\{[^{}]*\}, )*\{(?![^{}]*"(type|name|port)": ("[^"]|\d))|"remove", "path": "[^"]*/\d/(name|type|port)"|(secrets|conditions|ports)/[-\d](/name|/type|/port)?", "value": (null|"")|"(secrets|conditions|ports)": \[(\{[^{}]*\}, )*null).*'
- name: lists without keys
  kind: Widget|Gadget
  aspect: managedFields
  place: all
  peer: <absent>
  body: '.*(finalizers"(, "value")?: \[[^]]*("[^", ]*"), [^]]*\3|"uid": ("[^"]*").*"uid": \4|status"(, "value")?: ["\dt\[]).*'
- name: lists without keys
  kind: Widget|Gadget
  aspect: managedFields
  place: all
  peer: <absent>
  stored: '.*"finalizers": \[".*'
  body: '.*/finalizers/[-\d]", "value".*'
- name: lists without keys
  verb: apply
  peer: 500 failed to create typed live object .* has an element that omits all key fields .*
- name: lists without keys
  kind: Widget|Gadget
  verb: apply
  peer: '500 (errors: )?(\.spec\.template)?\.metadata\.(ownerReferences|finalizers): duplicate entries for key .*'
- name: lists without keys
  kind: Widget
  subresource: status
  aspect: managedFields
  place: all
  peer: <absent>
  change: '.*("spec": \{|/spec).*("text"|[ \[](7|true)\b|[ \[]null[],]).*'
- name: lists without keys
  kind: Widget
  subresource: ""
  aspect: managedFields
  place: all
  peer: <absent>
  body: '.*("/status/replicas", "value"|"status": \{.*"replicas"): \[?"text".*'
- name: lists without keys
  kind: Widget|Gadget
  aspect: managedFields
  place: all
  peer: <absent>
  body: '.*"replace", "path": "[^"]*/ownerReferences/\d/uid".*'
- name: generateName
  verb: (?!create).*
  aspect: outcome|cause
  place: metadata\.generateName (\(200, peer 422\)|FieldValueInvalid \(only peer\))
  stored: '.*"metadata": \{"name": "[^"]*", "generateName": "(?!(a|b|web)").*'
- name: misplaced causes
  kind: .*WebhookConfiguration|CustomResourceDefinition
  aspect: cause
  place: .*[cC]lientConfig\.service\.name(space)? FieldValueRequired .*
- name: misplaced causes
  kind: Service
  aspect: cause
  stored: "null"
  body: '.*"port": (\d+)\b.*"port": \1\b.*'
  ours: '422 spec\.ports\[\d\]\.nodePort: Invalid value: \d+: provided port is .*'
  peer: '422 spec\.ports\[\d\]\.nodePort: Invalid value: \d+: provided port is .*'
- name: misplaced causes
  kind: ReplicationController
  verb: (?!create).*
  aspect: warning
  place: spec\.template\..*
- name: misplaced causes
  kind: StatefulSet
  aspect: cause
  place: spec\.template\.spec\.volumes\[\d\]\.(name|persistentVolumeClaim\.claimName) .*
  ours: .*volumes\[\d\]\.(name|persistentVolumeClaim\.claimName).*
  peer: .*volumes\[\d\]\.(name|persistentVolumeClaim\.claimName).*
- name: empty values
  kind: NetworkPolicy|.*WebhookConfiguration
  aspect: object
  place: metadata\.generation
  change: '.*(: \[\]|: \{\}|caBundle"(, "value")?: "").*'
- name: empty values
  kind: ConfigMap|Secret
  aspect: outcome|cause
  place: (binaryD|d)ata .*
  peer: .*field is immutable when `immutable` is set.*
  body: '.*ata"(, "value")?: \{\}.*'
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
  kind: Job
  subresource: status
  verb: apply
  peer: '409 Apply failed with 1 conflict: .*\.status\.conditions'
  stored: '.*"last(Probe|Transition)Time": null.*'
- name: empty values
  kind: EndpointSlice|(Cluster)?Role|CSINode|LimitRange|(Cron)?Job
  verb: apply
  place: .*\.(ports|endpoints|rules|drivers|limits) FieldManagerConflict \(only peer\)|.*, peer 409\)?
  body: '.*"(ports|endpoints|rules|drivers|limits)": \[\].*'
  peer: '409 .*\.(ports|endpoints|rules|drivers|limits)\b.*'
  stored: '.*"(ports|endpoints|rules|drivers|limits)": null.*'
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
- name: empty values
  kind: (?!Widget|Gadget).*
  aspect: managedFields
  ours: (alpha|beta|gamma|before-first-apply) (Update|Apply) .*
  peer: (alpha|beta|gamma) Update .*
  sent: '\[.*(\[\]|\{\}).*\]'
- name: empty values
  # The writer already shared the atomic list, so the only difference is the other owner.
  kind: (Cluster)?Role
  verb: (?!apply).*
  aspect: managedFields
  place: rules
  peer: <absent>
  sent: '\[.*": \[\].*\]'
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
- name: gaps in validation
  kind: Node
  aspect: outcome|cause
  verb: (?!create).*
  place: metadata\.nodeSwapStatus\.capacity (\(200, peer 422\)|FieldValueInvalid \(only peer\))
- name: gaps in validation
  kind: PersistentVolume|VolumeAttachment
  aspect: cause|outcome
  place: .*\.flexVolume( FieldValueForbidden \(only ours\)| \(422, peer 20.\)|\.\S* \w+ \(only peer\))
  ours: .*may not specify more than 1 volume type.*
- name: gaps in validation
  kind: CronJob
  subresource: status
  aspect: outcome|cause
  place: metadata\.finalizers\[\d\] (\(422, peer 200\)|FieldValueInvalid \(only ours\))
- name: status of invalid values
  kind: Service
  aspect: status
  place: 422, peer 500
  peer: "500 .*(duplicate nodePort: |failed to allocate requested HealthCheck NodePort).*"
- name: status of invalid values
  kind: Pod
  aspect: status
  ours: 403 .*RuntimeClass "[^"]*" not found
  peer: 500 invalid resource name .*
- name: ExternalName Services
  kind: Service
  aspect: object
  place: spec\.internalTrafficPolicy
  ours: <absent>
  stored: '.*"type": "ExternalName".*'
- name: ExternalName Services
  kind: Service
  aspect: managedFields
  place: spec\.internalTrafficPolicy
  stored: '.*"type": "ExternalName".*'
- name: ExternalName Services
  kind: Service
  aspect: write
  body: .*internalTrafficPolicy.*
  stored: '.*"type": "ExternalName".*'
- name: ExternalName Services
  kind: Service
  aspect: cause|outcome
  place: \.spec\.internalTrafficPolicy (FieldManagerConflict \(only ours\)|\(409, peer 200\))
  stored: '.*"type": "ExternalName".*'
- name: follow-up causes
  aspect: cause
  place: (status\.(host|pod)IPs|spec\.(podCIDRs|clusterIPs)) InternalError \(only peer\)
- name: follow-up causes
  kind: Widget
  aspect: cause
  place: \.(spec|status)\.(replicas|selector) FieldValueInvalid \(only peer\)
  peer: .*accessor error.*
- name: follow-up causes
  kind: Gadget
  aspect: cause
  place: <nil> FieldValueInvalid \(only peer\)
  ours: .*spec\.source in body must be of type object.*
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
- name: follow-up causes
  kind: Node|Pod
  aspect: cause
  place: (spec\.podCIDRs|status\.(host|pod)IPs) FieldValueInvalid \(only peer\)
  ours: .*(podCIDRs|IPs)\[\d\][^]]*must be a valid (CIDR value|IP address).*
  peer: .*may specify no more than one (CIDR|IP) for each IP family.*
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
- name: deletion response
  verb: delete
  url: .*dryRun=All&propagationPolicy=Background.*
  stored: '.*"deletionTimestamp".*"finalizers": \["(orphan|foregroundDeletion)"\].*'
  aspect: object|managedFields
  peer: <absent>|""
- name: deletion response
  verb: delete
  url: .*propagationPolicy=Background.*
  place: metadata\.finalizers
  ours: <absent>
  peer: '\["(orphan|foregroundDeletion)"\]'
- name: ignored values
  kind: ValidatingAdmissionPolicy
  subresource: status
  place: status\.typeChecking\.expressionWarnings\[\d\]\.fieldRef .*
  peer: .*invalid JSONPath.*
- name: ignored values
  kind: CustomResourceDefinition
  aspect: status
  ours: 422 .*(definitions|dependencies|patternProperties|additionalItems) is not supported.*
  peer: 400 .*cannot unmarshal .*(definitions|dependencies|patternProperties|additionalItems).*
- name: ignored values
  kind: CustomResourceDefinition
  aspect: cause
  place: \S*\.(definitions|dependencies|patternProperties|additionalItems)[.\[]\S* \w+ \(only peer\)
  ours: .*(definitions|dependencies|patternProperties|additionalItems) is not supported.*
- name: QoS class
  kind: Pod
  aspect: object
  place: status\.qosClass
  verb: create|apply
  stored: "null"
  body: .*"qosClass".*
- name: QoS class
  kind: Pod
  subresource: resize
  aspect: cause
  place: spec FieldValueInvalid \(only peer\)
  peer: .*Pod QOS Class may not change.*
  ours: '.*spec\.resources\.(claims: Forbidden|requests: Forbidden: pod-level).*'
- name: QoS class
  kind: Pod
  aspect: object
  place: status\.qosClass
  peer: '"BestEffort"'
  body: '.*"resources": \{("(claims|limits|requests)": (\{\}|\[\])(, )?)*\}.*'
- name: QoS class
  kind: Pod
  subresource: resize
  aspect: cause
  place: spec (FieldValueForbidden \(only ours\)|FieldValueInvalid \(only peer\))
  peer: .*Pod QOS Class may not change.*
  change: '.*("spec": \{("\w+": [^{]*)?"resources"|"/spec/resources", "value"): \{("(claims|limits|requests)": (\{\}|\[\])(, )?)*\}.*'
- name: generation
  kind: ResourceSlice
  aspect: object
  place: metadata\.generation
  body: .*["/](ints|bools|strings|versions|nodeAllocatableResourceMappings)".*
- name: generation
  kind: EndpointSlice
  aspect: object
  place: metadata\.generation
  body: .*deprecatedTopology.*
- name: OpenShift
  kind: Pod
  aspect: object
  place: spec\.volumes\[\d\]\.projected\.sources
  peer: .*"openshift-service-ca\.crt".*
- name: apply without metadata
  verb: apply
  body: '\{"apiVersion": "[^"]*", "kind": "\w*"(?!, "metadata").*'
  peer: 400 the name of the object .* was undeterminable.*
- name: pruning across versions
  kind: Gadget
  verb: apply
  aspect: object|managedFields
  place: spec\.groups\..*\.(weight|members.*)
  peer: 5|<absent>
  stored: '(?=.*"apiVersion": "[^"]*/v1", "fieldsType")(?=.*"apiVersion": "[^"]*/v2", "fieldsType").*'
- name: quantity notation
  kind: (?!Widget|Gadget).*
  aspect: managedFields
  ours: (alpha|beta|gamma) (Update|Apply) .*
  peer: (alpha|beta|gamma) Update .*
  sent: '\[(\[.*: "(0\.5|1024Mi)".*\]|"(0\.5|1024Mi)")\]'
- name: fractions of a second
  kind: Job
  subresource: status
  place: status\.(start|completion)Time .*(only peer|peer 422)\)
  body: '.*:00\.5Z".*'
- name: follow-up causes
  # Upstream reports an unsupported keyword again when it checks the selectable fields.
  kind: CustomResourceDefinition
  aspect: cause
  place: \S*openAPIV3Schema FieldValueInvalid \(only peer\)
  ours: .* is not supported.*
  peer: .*OpenAPIV3Schema '\S*' is not supported.*
