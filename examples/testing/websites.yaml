apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: websites.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {plural: websites, singular: website, kind: Website}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema:
      openAPIV3Schema:
        type: object
        required: [spec]
        properties:
          spec:
            type: object
            required: [text]
            properties:
              text: {type: string}
              pages: {type: object, additionalProperties: {type: string}}
              service:
                type: object
                default: {}
                properties:
                  enabled: {type: boolean, default: true}
                  port: {type: integer, minimum: 1, maximum: 65535, default: 80}
                  type: {type: string, enum: [ClusterIP, NodePort], default: ClusterIP}
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
