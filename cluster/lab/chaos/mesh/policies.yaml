# Records in an annotation whether an object's author may act on the whole cluster: see `access`.
# That right is the right to create Experiments, which can do the same.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: chaos-mesh.chaos.raykube.dev}
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    resourceRules:
    - {apiGroups: [chaos-mesh.org], apiVersions: ["*"], resources: ["*"], operations: [CREATE, UPDATE]}
  variables:
  - name: isAdministrator
    expression: authorizer.group('chaos.raykube.dev').resource('experiments').check('create').allowed()
  # An administrator who changes another user's object does not lend it any rights.
  - name: isAuthor
    expression: >-
      request.operation == 'CREATE'
      ? object.metadata.?annotations[?'chaos.raykube.dev/scope'].orValue('') != 'Namespace'
      : oldObject.metadata.?annotations[?'chaos.raykube.dev/scope'].orValue('') == 'Cluster'
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        (has(object.metadata.annotations) ? [] : [JSONPatch{op: 'add', path: '/metadata/annotations', value: {}}])
        + [JSONPatch{op: 'add', path: '/metadata/annotations/chaos.raykube.dev~1scope',
        value: variables.isAdministrator && variables.isAuthor ? 'Cluster' : 'Namespace'}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: chaos-mesh.chaos.raykube.dev}
spec: {policyName: chaos-mesh.chaos.raykube.dev}
---
# Clearing the status of an administrator's object would run the object again.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: chaos-mesh.chaos.raykube.dev}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - {apiGroups: [chaos-mesh.org], apiVersions: ["*"], resources: ["*/status"], operations: [UPDATE]}
  validations:
  - expression: >-
      oldObject.metadata.?annotations[?'chaos.raykube.dev/scope'].orValue('') != 'Cluster'
      || authorizer.group('chaos.raykube.dev').resource('experiments').check('create').allowed()
    message: only an administrator may write the status of an administrator's object
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: chaos-mesh.chaos.raykube.dev}
spec: {policyName: chaos-mesh.chaos.raykube.dev, validationActions: [Deny]}
