# The documented differences from kube-apiserver 1.36. Each name is a row of the table in
# docs/api-server.md. The other values are regular expressions that must match the whole text of a
# difference. A scenario stops after a difference in state, unless the entry has `continues`.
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
  peer: 500 failed to ((create typed patch|convert new( typed)?) object|create manager for) .*
- name: status of malformed patches
  verb: apply
  aspect: status
  place: (409|422), peer 500
  peer: "500 failed to create typed patch object .*: (expected |duplicate entries|element \\d+:).*"
- name: status of malformed patches
  verb: strategic-patch
  aspect: status
  place: 422, peer 500
  peer: 500 .*(does not contain declared merge key|doesn't match \$setElementOrder|list element types).*
- name: zero values in pod templates
  aspect: object
  place: .*\.(resourceFieldRef\.divisor|iscsi\.lun|(httpHeaders|sysctls)\[\d+\]\.value)
  ours: <absent>
  peer: '"0"|0|""'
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
  body: '.*((conditions|secrets|items|ports)(/-|/\d)?"(, "value")?: \[?(\{[^{}]*\}, )*\{(?![^{}]*"(type|name|port)": ("[^"]|\d))|"remove", "path": "[^"]*/\d/(name|type|port)").*'
- name: empty values
  aspect: managedFields
  ours: (alpha|beta|gamma) (Update|Apply) .*
  peer: (alpha|beta|gamma) Update .*
  body: '.*(: \[\]|: \{\}|: null).*'
  kind: (?!Widget|Gadget).*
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
  body: '.*(: \[\]|: \{\}).*'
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
  peer: "500 duplicate nodePort: .*"
- name: defects of upstream
  kind: Service
  subresource: status
  aspect: object
  place: spec\.internalTrafficPolicy
  ours: <absent>
  stored: '.*"type": "ExternalName".*'
- name: defects of upstream
  kind: PersistentVolume|VolumeAttachment
  aspect: cause|outcome
  place: .*\.flexVolume (FieldValueForbidden \(only ours\)|\(422, peer 20.\))
  ours: .*may not specify more than 1 volume type.*
- name: follow-up causes
  aspect: cause
  place: status\.(host|pod)IPs InternalError \(only peer\)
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
  body: '.*: \[\].*'
