"""An in-memory cloud provider that tests load by module name. It also serves as an example."""

from __future__ import annotations

from cluster.cloud.interface import CloudError, InstanceMetadata, Provider


class SmallCloud:
    """Holds instances by node name, and records the controllers' requests."""

    def __init__(self):
        self.instances, self.shut_down = {}, set()
        self.balancers, self.behind, self.asked = {}, {}, []
        self.routes, self.refuses = [], ""

    def provider(self):
        return Provider("small", Instances(self), LoadBalancers(self), Routes(self))


class Instances:
    def __init__(self, cloud):
        self.cloud = cloud

    async def exists(self, node):
        return node["metadata"]["name"] in self.cloud.instances

    async def is_shut_down(self, node):
        return node["metadata"]["name"] in self.cloud.shut_down

    async def metadata(self, node):
        name = node["metadata"]["name"]
        address = self.cloud.instances.get(name)
        if address is None:
            return None
        addresses = [{"type": "InternalIP", "address": address}]
        return InstanceMetadata(
            f"small://{name}", addresses, "large", "east-1", "east", {"small/rack": "7"}
        )


class LoadBalancers:
    def __init__(self, cloud):
        self.cloud = cloud

    async def get(self, service):
        return self.cloud.balancers.get(service["metadata"]["uid"])

    async def ensure(self, service, nodes):
        self.cloud.asked.append(service["metadata"]["name"])
        if self.cloud.refuses:
            raise CloudError(self.cloud.refuses)
        uid = service["metadata"]["uid"]
        await self.update(service, nodes)
        return self.cloud.balancers.setdefault(uid, [{"ip": "192.0.2.1"}])

    async def update(self, service, nodes):
        self.cloud.behind[service["metadata"]["uid"]] = [n["metadata"]["name"] for n in nodes]

    async def ensure_deleted(self, service):
        self.cloud.balancers.pop(service["metadata"]["uid"], None)


class Routes:
    def __init__(self, cloud):
        self.cloud = cloud

    async def list(self):
        return [*self.cloud.routes]

    async def create(self, route):
        if self.cloud.refuses:
            raise CloudError(self.cloud.refuses)
        self.cloud.routes.append(route)

    async def delete(self, route):
        if route.name == "stuck":
            raise CloudError("it is in use")
        self.cloud.routes.remove(route)


CLOUD = SmallCloud()


def provider(_context):
    return CLOUD.provider()
