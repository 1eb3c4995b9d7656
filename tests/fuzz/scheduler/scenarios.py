"""Seeded scenarios. The next step depends only on the seed and on the results of earlier steps.

Only one pod at a time waits without a nomination, because competing pods would race.
"""

from __future__ import annotations

from fuzz.scheduler.objects import (
    CONTROL_NAMESPACE,
    DRIVER,
    GPU,
    NAMESPACE,
    NODE_LABELS,
    Generator,
    manifest,
)
from fuzz.scheduler.session import DEVICE_CLAIMS, Session, state_of

from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.scheduler.columns.catalog import ATTACHMENTS
from cluster.scheduler.devices.extended_resources import CLASSES
from cluster.scheduler.devices.inventory import SLICES
from cluster.scheduler.plugins.claims import CLAIMS, VOLUMES
from cluster.scheduler.plugins.default_preemption import BUDGETS
from cluster.scheduler.plugins.node_volume_limits import CSI_NODES

PODS = 20


class Scenario:
    """Pods with requests, ports, tolerations and node affinity, on nodes that change."""

    node_count, node_rules, pod_rules = 5, 0.35, 0.03

    def __init__(self, session: Session, seed: int) -> None:
        self.session, self.random = session, Generator(seed)
        self._nodes_added = 0

    async def play(self) -> None:
        for _ in range(self.node_count):
            await self.add_node()
        await self.prepare()
        for number in range(PODS):
            await self._create_pod(await self.new_pod(number))
            for _ in range(3):
                if self.random.chance(0.5 if self.pods("pending") else 0.08):
                    await self._change()
            await self._clear_queue(remove_victims=self.random.chance(0.7))
        await self._clear_queue(remove_victims=True)

    async def prepare(self) -> None:
        """Create the objects that the pods need."""

    async def new_pod(self, number: int) -> Object:
        return self.random.pod(f"p{number}", self.node_rules, self.pod_rules)

    def pods(self, *states: str) -> list[str]:
        pods = self.session.pods
        return sorted(
            name
            for name in self.session.created.get("pods", ())
            if state_of(pods[name]).startswith(states)
        )

    def any_of(self, resource: str) -> str:
        return self.random.choice(sorted(self.session.created[resource]))

    async def _create_pod(self, pod: Object) -> None:
        session, name = self.session, meta.name(pod)
        is_refused = self.random.chance(0.08) and self.may_refuse_writes()
        if is_refused:
            await session.create(
                "configmaps", manifest("v1/ConfigMap", "refuse", CONTROL_NAMESPACE)
            )
        await session.wait_until_idle()
        await session.create("pods", pod)
        if is_refused:
            await session.wait_for_attempt()
            await session.delete("configmaps", "refuse")
        await session.settle()
        if pod["spec"].get("resourceClaims") and name in self.pods("nominated"):
            await self._retry([name])  # The same attempt may have deallocated a claim.
        await session.record(f"refuse writes for {name}" if is_refused else f"create {name}", name)

    def may_refuse_writes(self) -> bool:
        return not self.pods("nominated")

    async def _clear_queue(self, *, remove_victims: bool) -> None:
        while True:
            for name in self.pods("pending"):
                await self.session.delete("pods", name)
            victims = self.pods("preempted", "terminating")
            if not victims or not remove_victims:
                return
            await self.session.delete("pods", victims[0])
            await self.session.settle()
            if not self.pods("preempted", "terminating") and (waiting := self.pods("nominated")):
                await self._retry(waiting)
            await self.session.record(f"remove {victims[0]}")

    async def _retry(self, waiting: list[str]) -> None:
        """Force a new attempt for preemptors that kube-scheduler may have left parked."""
        await self.session.restart_scheduler()
        await self.session.settle()
        for name in set(waiting) & set(self.pods("bound")):
            self.session.report_parked(name)

    async def _change(self) -> None:
        """Make a random change, and then recreate a pod that is still pending.

        The new pod shows whether the scheduler should have retried the old one.
        """
        session = self.session
        for name in self.pods("pending")[1:]:
            await session.delete("pods", name)
        changes = [self._restart, self._lose_node]
        if self.pods("nominated"):
            changes += [self._delete_nominated_pod]
        elif self.pods("bound"):
            changes += [self.add_node, *[self._change_node, self._change_pod] * 4]
        action = await self.random.choice(changes)()
        await session.settle()
        name = "".join(self.pods("pending")[:1])
        if name:
            pod = session.created["pods"][name]
            await session.delete("pods", name)
            await session.create("pods", pod)
            await session.settle()
            if name in self.pods("bound"):
                session.report_parked(name)
        await session.record(action, name)

    async def _restart(self) -> str:
        await self.session.restart_scheduler()
        return "restart the scheduler"

    async def _lose_node(self) -> str:
        if len(self.session.created["nodes"]) < self.node_count:
            return await self.add_node()
        node = self.any_of("nodes")
        await self.session.delete("nodes", node)
        # kube-scheduler recounts an image's nodes only for the nodes that are updated.
        for other in self.session.created["nodes"]:
            await self.session.patch("nodes", other, {"metadata": {"annotations": {"lost": node}}})
        return f"lose {node}"

    async def _delete_nominated_pod(self) -> str:
        name = self.pods("nominated")[0]
        await self.session.delete("pods", name)
        return f"delete {name}"

    async def add_node(self) -> str:
        name = f"n{self._nodes_added}"
        self._nodes_added += 1
        await self.equip_node(name)
        await self.session.create(
            "nodes", self.random.node(name, has_images=not self.session.steps)
        )
        if self.session.pods:
            await self.session.wait_until_idle()
        # This also removes the not-ready taint of a new node.
        await self.session.patch("nodes", name, {"spec": self.random.node_spec(self.node_rules)})
        return f"add {name}"

    async def equip_node(self, name: str) -> None:
        """Create the objects that belong to a new node."""

    async def _change_node(self) -> str:
        node, key = self.any_of("nodes"), self.random.choice([*NODE_LABELS])
        parts = {
            "metadata": {"labels": {key: self.random.choice((None, None, *NODE_LABELS[key]))}},
            "spec": self.random.node_spec(self.node_rules),
            "status": self.random.some(0.5, self.random.node_status()),
        }
        part = self.random.choice(("metadata", *parts))
        await self.session.patch("nodes", node, {part: parts[part]})
        return f"change the {part} of {node}"

    async def _change_pod(self) -> str:
        session, name = self.session, self.random.choice(self.pods("bound"))
        action = self.random.choice(("delete", "relabel", "relabel", "terminate", "resize"))
        if action == "delete":
            await session.delete("pods", name)
        elif action == "terminate":
            await session.client.delete("pods", name, meta.namespace(session.pods[name]))
        elif action == "relabel":
            await session.patch("pods", name, {"metadata": {"labels": self.random.pod_labels()}})
        else:
            actual = {
                "resources": {"requests": {"cpu": "50m"}},
                "allocatedResources": {"cpu": "900m"},
            }
            reason = self.random.choice(("Infeasible", "Deferred"))
            status = {
                "containerStatuses": [{"name": "c0", **self.random.some(0.6, actual)}],
                "conditions": [{"type": "PodResizePending", "status": "True", "reason": reason}],
            }
            await session.patch("pods", name, {"status": status})
        return f"{action} {name}"


class Topology(Scenario):
    """Pods with affinity, anti-affinity and spread constraints."""

    node_rules, pod_rules = 0.1, 0.3


class Preemption(Scenario):
    """Large pods with rising priorities on few nodes, with disruption budgets."""

    node_count, node_rules, pod_rules = 3, 0.08, 0.1

    async def prepare(self) -> None:
        for number in range(self.random.randrange(3)):
            spec = {"minAvailable": 1, "selector": self.random.selector()}
            budget = manifest("policy/v1/PodDisruptionBudget", f"b{number}", NAMESPACE, spec=spec)
            await self.session.create(
                BUDGETS, budget, {"disruptionsAllowed": self.random.randrange(2)}
            )

    async def new_pod(self, number: int) -> Object:
        pod = await super().new_pod(number)
        level = "never" if self.random.chance(0.05) else number // 4 + self.random.randrange(2)
        pod["spec"]["priorityClassName"] = f"fuzz-{level}"
        pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] = self.random.choice(
            ("700m", "1", "1500m", "2")
        )
        return pod


class WithClaims(Scenario):
    node_count, node_rules, pod_rules = 4, 0.1, 0.02

    async def new_pod(self, number: int) -> Object:
        pod = await super().new_pod(number)
        pod["metadata"]["namespace"] = NAMESPACE
        pod["spec"]["priorityClassName"] = f"fuzz-{self.random.randrange(2)}"
        return pod

    def may_refuse_writes(self) -> bool:
        return False  # The claims would keep the tie-break of an attempt that is not recorded.


class Storage(WithClaims):
    """Pods with bound and unbound claims and inline disks, on nodes with attachment limits."""

    async def equip_node(self, name: str) -> None:
        driver = {
            "name": DRIVER,
            "nodeID": name,
            "allocatable": {"count": self.random.randint(1, 5)},
        }
        await self.session.create(
            CSI_NODES, manifest("storage.k8s.io/v1/CSINode", name, spec={"drivers": [driver]})
        )

    async def prepare(self) -> None:
        for number in range(12):
            claim, name = f"claim{number}", f"v{number}"
            volume = self.random.volume(name, number + 1)
            use = self.random.choices(("free", "reserved", "bound", "lost"), (8, 3, 8, 1))[0]
            if use != "free":
                volume["spec"]["claimRef"] = {"namespace": NAMESPACE, "name": claim}
            if use != "lost":
                await self.session.create(
                    VOLUMES, volume, self.random.some(0.9, {"phase": "Available"})
                )
            await self.session.create(CLAIMS, self.random.volume_claim(claim))
            if use in ("bound", "lost"):
                await self.session.bind_claim(claim, name)
            if self.random.chance(0.2):
                source = {"persistentVolumeName": name}
                spec = {"attacher": DRIVER, "nodeName": self.any_of("nodes"), "source": source}
                await self.session.create(
                    ATTACHMENTS, manifest("storage.k8s.io/v1/VolumeAttachment", name, spec=spec)
                )

    async def new_pod(self, number: int) -> Object:
        pod = await super().new_pod(number)
        numbers = self.random.sample(range(13), len(self.random.several()))
        pod["spec"]["volumes"] = [
            {"name": f"v{n}", "persistentVolumeClaim": {"claimName": f"claim{n}"}} for n in numbers
        ]
        if self.random.chance(0.3):
            pod["spec"]["volumes"].append({"name": "disk", **self.random.disk()})
        return pod


class Devices(WithClaims):
    """Pods with ResourceClaims, and with an extended resource that devices provide."""

    async def equip_node(self, name: str) -> None:
        await self.session.create(SLICES, self.random.resource_slice(name))

    async def prepare(self) -> None:
        spec = {"extendedResourceName": GPU}
        await self.session.create(
            CLASSES, manifest("resource.k8s.io/v1/DeviceClass", "fuzz", spec=spec)
        )

    async def new_pod(self, number: int) -> Object:
        pod, claims = await super().new_pod(number), []
        if DEVICE_CLAIMS in self.session.created and self.random.chance(0.35):
            claims.append(self.any_of(DEVICE_CLAIMS))
            if self.random.chance(0.6):
                await self.session.patch(
                    DEVICE_CLAIMS, claims[0], {"status": {"reservedFor": None}}
                )
        if self.random.chance(0.5):
            claims.append(f"claim{number}")
            await self.session.create(DEVICE_CLAIMS, self.random.resource_claim(claims[-1]))
        # kube-scheduler cannot bind a pod that has a claim and a GPU of a device plugin.
        for container in (*pod["spec"]["containers"], *pod["spec"].get("initContainers", ())):
            container["resources"]["limits"].pop(GPU, None)
        if not claims:
            pod["spec"]["containers"][0]["resources"]["limits"][GPU] = "1"
        pod["spec"]["resourceClaims"] = [
            {"name": name, "resourceClaimName": name} for name in claims
        ]
        return pod


FAMILIES = (Scenario, Topology, Preemption, Storage, Preemption, Devices)


async def play(session: Session, seed: int) -> None:
    await FAMILIES[seed % len(FAMILIES)](session, seed).play()
