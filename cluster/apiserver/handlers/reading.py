"""GET for one object or a list."""

from __future__ import annotations

from cluster.apiserver.context import Call
from cluster.apiserver.handlers import parameters
from cluster.http.messages import Response
from cluster.machinery import status
from cluster.storage import offload


async def get(call: Call) -> Response:
    """Get an object at the requested resource version, or the latest by default."""
    encoder = call.encoder()
    if call.request.flag("export"):
        raise status.bad_request("the export parameter is no longer supported; remove it")
    version = call.request.parameter("resourceVersion")
    parameters.check_version(version)
    return await encoder.entry(await call.registry.entry(call.namespace, call.target.name, version))


async def list_(call: Call) -> Response:
    """List objects, or one page of them."""
    encoder = call.encoder()
    options = await offload.compute(parameters.list_options, call)
    return await encoder.many(await call.served.lister.list(options))
