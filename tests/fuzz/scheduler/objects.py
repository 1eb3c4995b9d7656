"""Generates the nodes, pods, volumes and devices of scenarios."""

from __future__ import annotations

from random import Random
from typing import Any

from cluster.machinery.declared_features import RESTARTED_PODS
from cluster.machinery.meta import Object
from cluster.scheduler.plugins.node_affinity import PREFERRED, REQUIRED
from cluster.scheduler.plugins.topology_constraints import HARD, HOSTNAME, SOFT, ZONE

NAMESPACE, OTHER_NAMESPACE, CONTROL_NAMESPACE = "fuzz-a", "fuzz-b", "fuzz-control"
DRIVER, GPU = "fuzz.example.com", "example.com/gpu"
OLD_ZONE = "failure-domain.beta.kubernetes.io/zone"
APPS = ("web", "db", "cache")
NODE_LABELS = {ZONE: ("a", "b", "c"), "disk": ("ssd", "hdd"), "rank": ("1", "2", "3", "4")}
_IMAGES = {"small:latest": 90_000_000, "medium:1": 600_000_000, "host:5000/big:latest": 3 * 10**9}
_EFFECTS = ("NoSchedule", "NoExecute", "PreferNoSchedule", "PreferNoSchedule")


def manifest(kind: str, name: str, namespace: str = "", **fields: Any) -> Object:
    """Build an object. `kind` includes the API version, as in "apps/v1/Deployment"."""
    version, _, kind = kind.rpartition("/")
    metadata = {"name": name, "namespace": namespace} if namespace else {"name": name}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def in_zone(zone: str) -> Object:
    return {
        "nodeSelectorTerms": [
            {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [zone]}]}
        ]
    }


class Generator(Random):
    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def some(self, probability: float, fields: Object) -> Object:
        """Keep each field with the given probability."""
        return {name: value for name, value in fields.items() if self.chance(probability)}

    def several(self) -> range:
        return range(self.choice((1, 1, 2)))

    # Nodes

    def node(self, name: str, *, has_images: bool) -> Object:
        node = manifest("v1/Node", name, status=self.node_status())
        images = self.some(0.4 if has_images else 0, _IMAGES).items()
        node["status"]["images"] = [{"names": [each], "sizeBytes": size} for each, size in images]
        labels = {key: self.choice(values) for key, values in NODE_LABELS.items()}
        node["metadata"]["labels"] = (
            {HOSTNAME: name} | self.some(0.85, labels) | self.some(0.2, {OLD_ZONE: "a"})
        )
        return node

    def node_spec(self, node_rules: float) -> Object:
        keys = [key for key in ("spot", "special") if self.chance(node_rules)]
        taints = [{"key": key, "value": "x", "effect": self.choice(_EFFECTS)} for key in keys]
        return {"taints": taints, "unschedulable": self.chance(node_rules / 4)}

    def node_status(self) -> Object:
        amounts = {
            "cpu": self.choice(("2", "3500m", "4", "6")),
            "memory": self.choice(("4Gi", "7G", "16Gi")),
            "pods": self.choice(("4", "20", "20")),
        }
        amounts |= self.some(0.6, {GPU: self.choice("24"), "ephemeral-storage": "10Gi"})
        return {
            "capacity": amounts,
            "allocatable": amounts,
            "declaredFeatures": self.choice(([], [RESTARTED_PODS])),
        }

    # Pods

    def pod(self, name: str, node_rules: float, pod_rules: float) -> Object:
        """Generate a pod, with these probabilities for each rule about nodes and about pods."""
        spec: Object = {
            "schedulerName": self.choice(
                ("default-scheduler", "default-scheduler", "packing", "ratio")
            ),
            "automountServiceAccountToken": False,
            "containers": [self._container(f"c{number}") for number in self.several()],
            "affinity": {
                "nodeAffinity": self.some(node_rules, self._node_affinity()),
                "podAffinity": self.some(pod_rules * 0.7, self._pod_affinity()),
                "podAntiAffinity": self.some(pod_rules, self._pod_affinity()),
            },
            "topologySpreadConstraints": [
                self._spread(key) for key in (ZONE, HOSTNAME, "disk") if self.chance(pod_rules)
            ],
            "tolerations": [self._toleration() for _ in range(self.randrange(3))],
        }
        init = [
            self._container(f"i{n}") | self.some(0.5, {"restartPolicy": "Always"})
            for n in self.several()
        ]
        optional = {
            "nodeSelector": {"disk": "ssd"},
            "initContainers": init,
            "runtimeClassName": "fuzz",
            "volumes": [{"name": "image", "image": {"reference": "medium:1"}}],
            "resources": {"requests": {"memory": "4Gi"}},
        }
        spec |= self.some(node_rules / 2, optional)
        self._add_node_needs(spec["containers"][0], node_rules)
        pod = manifest(
            "v1/Pod", name, OTHER_NAMESPACE if self.chance(0.2) else NAMESPACE, spec=spec
        )
        version = self.choice(("apps/v1", "apps/v1", "example.com/v1"))
        owner = {"apiVersion": version, "kind": "ReplicaSet", "name": "owner", "uid": "1"}
        pod["metadata"] |= self.some(0.3, {"ownerReferences": [owner | {"controller": True}]})
        pod["metadata"]["labels"] = self.pod_labels()
        return pod

    def pod_labels(self) -> Object:
        return {"app": self.choice(APPS), "revision": self.choice("12")}

    def _container(self, name: str) -> Object:
        amounts = {
            "cpu": self.choice(("0", "100m", "330m", "750m")),
            "memory": self.choice(("64Mi", "500M", "1Gi")),
        }
        requests = self.some(0.75, amounts) | self.some(0.1, {"ephemeral-storage": "3Gi"})
        limits = self.some(0.1, {GPU: "1"}) | self.some(0.02, {"example.com/license": "1"})
        image = self.choice([*_IMAGES]).removesuffix(":latest")
        return {"name": name, "image": image, "resources": {"requests": requests, "limits": limits}}

    def _add_node_needs(self, container: Object, probability: float) -> None:
        if self.chance(probability):
            details = {"protocol": "UDP", "hostIP": self.choice(("127.0.0.1", "127.0.0.2"))}
            container["ports"] = [{"containerPort": 80, "hostPort": 80} | self.some(0.3, details)]
        if self.chance(0.06):
            rule = {
                "action": "RestartAllContainers",
                "exitCodes": {"operator": "In", "values": [1]},
            }
            container |= {"restartPolicy": "Never", "restartPolicyRules": [rule]}

    def _toleration(self) -> Object:
        key = self.choice(("spot", "special", "node.kubernetes.io/unschedulable"))
        match = self.choice(({"operator": "Exists"}, {"value": "x"}, {"value": "z"}))
        return {"key": key} | match | self.some(0.4, {"effect": self.choice(_EFFECTS)})

    def _node_affinity(self) -> Object:
        return {
            REQUIRED: {"nodeSelectorTerms": [self._node_term() for _ in self.several()]},
            PREFERRED: [
                {"weight": self.randint(1, 100), "preference": self._node_term()} for _ in range(3)
            ],
        }

    def _node_term(self) -> Object:
        operator = self.choice(("In", "In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"))
        if operator.endswith("In") and self.chance(0.3):
            values = [f"n{self.randrange(5)}"]
            return {
                "matchFields": [{"key": "metadata.name", "operator": operator, "values": values}]
            }
        key = "rank" if operator in ("Gt", "Lt") else self.choice([*NODE_LABELS])
        values = [] if "Exist" in operator else [self.choice(NODE_LABELS[key])]
        return {"matchExpressions": [{"key": key, "operator": operator, "values": values}]}

    def selector(self) -> Object:
        app = self.choice(APPS)
        others = {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": [app]}]}
        return self.choices(({"matchLabels": {"app": app}}, others, {}), (6, 3, 1))[0]

    def _pod_affinity(self) -> Object:
        return {
            REQUIRED: [self._pod_term() for _ in self.several()],
            PREFERRED: [
                {"weight": self.randint(1, 100), "podAffinityTerm": self._pod_term()}
                for _ in self.several()
            ],
        }

    def _pod_term(self) -> Object:
        optional = {
            "namespaces": [OTHER_NAMESPACE],
            "namespaceSelector": self.choice(({}, {"matchLabels": {"team": "a"}})),
            self.choice(("matchLabelKeys", "mismatchLabelKeys")): ["revision"],
        }
        key = self.choice((ZONE, HOSTNAME, HOSTNAME, "disk"))
        return {"topologyKey": key, "labelSelector": self.selector()} | self.some(0.2, optional)

    def _spread(self, key: str) -> Object:
        when = self.choice((HARD, SOFT))
        optional: Object = {
            "nodeAffinityPolicy": "Ignore",
            "nodeTaintsPolicy": "Honor",
            "matchLabelKeys": ["revision"],
        }
        if when == HARD:
            optional["minDomains"] = 3
        return {
            "topologyKey": key,
            "maxSkew": self.choice((1, 1, 2)),
            "whenUnsatisfiable": when,
            "labelSelector": self.selector(),
            **self.some(0.25, optional),
        }

    # Storage

    def volume(self, name: str, size_gi: int) -> Object:
        spec = {
            "storageClassName": "static",
            "capacity": {"storage": f"{size_gi}Gi"},
            "accessModes": ["ReadWriteOnce"],
            "csi": {"driver": DRIVER, "volumeHandle": name},
            **self.some(0.5, {"nodeAffinity": {"required": in_zone(self.choice("abc"))}}),
        }
        volume = manifest("v1/PersistentVolume", name, spec=spec)
        volume["metadata"]["labels"] = self.some(0.15, {ZONE: "a__b", OLD_ZONE: "a"})
        return volume

    def volume_claim(self, name: str) -> Object:
        spec = {
            "storageClassName": self.choices(("static", "dynamic", ""), (6, 4, 1))[0],
            "accessModes": ["ReadWriteOncePod" if self.chance(0.2) else "ReadWriteOnce"],
            "resources": {"requests": {"storage": f"{self.randint(1, 9)}Gi"}},
        }
        return manifest("v1/PersistentVolumeClaim", name, NAMESPACE, spec=spec)

    def disk(self) -> Object:
        read_only = {"readOnly": self.chance(0.3)}
        if self.chance(0.5):
            return {"rbd": {"monitors": self.sample("abcd", 2), "image": "disk", **read_only}}
        target = {"targetPortal": "example.com", "iqn": "iqn.2001-04.com.example:disk", "lun": 0}
        return {"iscsi": target | read_only}

    # Devices

    def resource_slice(self, node: str) -> Object:
        devices = [
            {"name": f"d{number}", "attributes": {"model": {"string": self.choice("ab")}}}
            for number in range(self.randint(2, 7))
        ]
        pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
        spec = {"driver": DRIVER, "nodeName": node, "pool": pool, "devices": devices}
        return manifest("resource.k8s.io/v1/ResourceSlice", node, spec=spec)

    def resource_claim(self, name: str) -> Object:
        alternatives = [{"name": each, **self._device_request()} for each in ("first", "second")]
        request = self.choice(
            ({"exactly": self._device_request()}, {"firstAvailable": alternatives})
        )
        devices = {"requests": [{"name": "r", **request}]}
        if "All" not in str(request):  # kube-scheduler retries a violation as an error, forever.
            devices |= self.some(0.3, {"constraints": [{"matchAttribute": f"{DRIVER}/model"}]})
        return manifest(
            "resource.k8s.io/v1/ResourceClaim", name, NAMESPACE, spec={"devices": devices}
        )

    def _device_request(self) -> Object:
        expression = f"device.attributes['{DRIVER}'].model == '{self.choice('ab')}'"
        amount = {"allocationMode": "All"} if self.chance(0.15) else {"count": self.randint(1, 2)}
        return {
            "deviceClassName": "missing" if self.chance(0.03) else "fuzz",
            **amount,
            **self.some(0.6, {"selectors": [{"cel": {"expression": expression}}]}),
        }
