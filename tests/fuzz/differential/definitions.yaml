# The custom kinds that the fuzzer installs: each has its CRD's `versions`, and valid objects.
Widget:
  scope: Namespaced
  examples:
    - spec: {size: 1}
    - spec: {size: 2, ports: [{port: 80}], tags: [a], labels: {a: b}, nested: {items: [{name: a}]}}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
        scale:
          specReplicasPath: .spec.replicas
          statusReplicasPath: .status.replicas
          labelSelectorPath: .status.selector
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              required: [size]
              x-kubernetes-validations:
                - {rule: "!has(self.limit) || self.size <= self.limit", fieldPath: .limit}
              properties:
                size: {type: integer, minimum: 0, maximum: 100}
                limit: {type: integer, format: int32}
                replicas: {type: integer, default: 1}
                mode: {type: string, enum: [Fast, Slow], default: Fast}
                fixed:
                  type: string
                  maxLength: 10
                  x-kubernetes-validations:
                    - {rule: self == oldSelf, message: is immutable, reason: FieldValueForbidden}
                note: {type: string, nullable: true, pattern: "^[a-z]*$"}
                ratio: {type: number, multipleOf: 0.5}
                since: {type: string, format: date-time}
                target: {x-kubernetes-int-or-string: true}
                args: {type: array, maxItems: 2, items: {type: string}}
                tags: {type: array, x-kubernetes-list-type: set, items: {type: string}}
                labels: {type: object, additionalProperties: {type: string}}
                selector:
                  type: object
                  x-kubernetes-map-type: atomic
                  additionalProperties: {type: string}
                ports:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [port, protocol]
                  items:
                    type: object
                    required: [port]
                    properties:
                      port: {type: integer}
                      protocol: {type: string, enum: [TCP, UDP], default: TCP}
                      name: {type: string, minLength: 1}
                nested:
                  type: object
                  default: {}
                  properties:
                    enabled: {type: boolean, default: true}
                    items:
                      type: array
                      maxItems: 10
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [name]
                      items:
                        type: object
                        required: [name]
                        properties:
                          name: {type: string, maxLength: 20}
                          count:
                            type: integer
                            x-kubernetes-validations: [{rule: self >= oldSelf}]
            status:
              type: object
              properties:
                replicas: {type: integer}
                selector: {type: string}
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", Unknown]}
Gadget:
  scope: Cluster
  examples: [{}, {spec: {free: {a: 1}, groups: {a: {weight: 1}}}}]
  versions:
    - &gadget
      name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                free: {type: object, x-kubernetes-preserve-unknown-fields: true}
                anything: {x-kubernetes-preserve-unknown-fields: true}
                data: {type: string, format: byte}
                ip: {type: string, format: ipv4}
                groups:
                  type: object
                  maxProperties: 2
                  additionalProperties:
                    type: object
                    properties:
                      weight: {type: integer, default: 5}
                      members: {type: array, x-kubernetes-list-type: set, items: {type: integer}}
                source:
                  type: object
                  oneOf: [{required: [url]}, {required: [path]}]
                  properties: {url: {type: string}, path: {type: string}}
                template:
                  type: object
                  x-kubernetes-embedded-resource: true
                  required: [apiVersion, kind]
                  properties:
                    apiVersion: {type: string}
                    kind: {type: string}
                    value: {type: integer}
            status:
              type: object
              properties: {phase: {type: string, default: New}}
    - {<<: *gadget, name: v2, storage: false}
