"""Each Website gets a ConfigMap with its pages and, unless it is disabled, a Service."""

import kopf
import kr8s
from kr8s.asyncio.objects import ConfigMap, Service

WEBSITES = ("example.com", "v1", "websites")


@kopf.on.resume(*WEBSITES)
@kopf.on.create(*WEBSITES)
@kopf.on.update(*WEBSITES)
async def serve(name, namespace, spec, patch, **_):
    place = {"namespace": namespace}
    data = {**spec.get("pages", {}), "index.html": spec["text"]}
    exposure = {"type": spec["service"]["type"], "ports": [{"port": spec["service"]["port"]}]}
    page = await ConfigMap({"metadata": {"name": f"{name}-page", **place}, "data": data})
    service = await Service({"metadata": {"name": name, **place}, "spec": exposure})
    kopf.adopt([page.raw, service.raw])
    await ensure(page, "data", data)
    if spec["service"]["enabled"]:
        await ensure(service, "spec", exposure)
    elif await service.exists():
        await service.delete()
    patch.status["served"] = spec["text"]


async def ensure(obj, field, value):
    try:
        await obj.create()
    except kr8s.ServerError as error:
        if error.response.status_code != 409:
            raise
        # A merge patch would keep the pages that were removed from the Website.
        await obj.patch([{"op": "add", "path": f"/{field}", "value": value}], type="json")
