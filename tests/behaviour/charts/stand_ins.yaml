# Replaces the program of every new pod's containers, so that charts run without their images.
# Volumes, users, capabilities, ports and resources stay as the chart has set them.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: stand-ins}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  variables:
  - name: containers
    expression: |
      ["initContainers", "containers"].map(kind, dyn(object.spec)[?kind].orValue([]).transformList(
        index, container, {
          "path": dyn("/spec/" + kind + "/" + string(index) + "/"),
          "spec": dyn(container),
          "isInit": dyn(kind == "initContainers" && !has(container.restartPolicy))
        })).flatten()
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: |
        variables.containers.map(c, [
          JSONPatch{op: "add", path: c.path + "image", value: "stand-in:1"},
          JSONPatch{op: "add", path: c.path + "imagePullPolicy", value: "Never"}
        ] + ["startupProbe", "readinessProbe", "livenessProbe", "lifecycle"]
          .filter(name, c.spec[?name].hasValue())
          .map(name, JSONPatch{op: "remove", path: c.path + name})).flatten()
  # A privileged init container prepares the host, and keeps its command.
  - patchType: JSONPatch
    jsonPatch:
      expression: |
        variables.containers
          .filter(c, !(c.isInit && c.spec.?securityContext.privileged.orValue(false)))
          .map(c, [
            JSONPatch{op: "add", path: c.path + "command",
              value: [c.isInit || object.spec.restartPolicy != "Always" ? "/bin/true" : "/bin/serve"]},
            JSONPatch{op: "add", path: c.path + "args", value: c.spec.?ports.orValue([])
              .filter(port, port.protocol == "TCP").map(port, string(port.containerPort))}
          ]).flatten()
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: stand-ins}
spec: {policyName: stand-ins}
