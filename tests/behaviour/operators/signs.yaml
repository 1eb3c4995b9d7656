apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: signs.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: signs, kind: Sign}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        required: [spec]
        properties:
          spec:
            type: object
            required: [map]
            properties: {map: {type: string}, text: {type: string}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: signs}
webhooks:
- name: signs.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  timeoutSeconds: 30
  clientConfig: {service: {name: webhook-service, namespace: system}}
  rules: [{apiGroups: [example.com], apiVersions: [v1], resources: [signs], operations: [CREATE, UPDATE]}]
