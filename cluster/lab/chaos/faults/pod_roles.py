"""Selects pods by a user's probe, such as one that only a database's primary passes."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from actors.tasks import wait_for
from cluster.client import Client, ClientError, commands
from cluster.client.paths import path, resource_of
from cluster.lab.chaos.checks.probes import SHOWN_CHARACTERS
from cluster.lab.chaos.faults.injector import NoTarget
from cluster.lab.chaos.spec.fault_settings import seconds
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

PROBES_AT_ONCE = 16
_NOT_EXECUTED = (126, 127)
"""A shell's exit codes for a command that it cannot find or run."""


async def select(client: Client, pods: Mapping[str, Object], where: Object) -> dict[str, Object]:
    """Return the pods whose probe has the desired result. Raises NoTarget if there are none.

    A pod that cannot be probed has an unknown role, and is never selected.
    """
    slots = asyncio.Semaphore(PROBES_AT_ONCE)

    async def probe(pod: Object) -> tuple[bool | None, str]:
        async with slots:
            try:
                return await wait_for(_probe(client, pod, where), seconds(where["timeout"]))
            except (ApiError, ClientError, TimeoutError) as error:
                return None, str(error) or f"no response within {where['timeout']}"

    results = dict(zip(pods, await asyncio.gather(*map(probe, pods.values())), strict=True))
    selected = {name: pod for name, pod in pods.items() if results[name][0] is where["matches"]}
    if pods and not selected:
        name, (_, text) = next(iter(results.items()))
        raise NoTarget(f"its `where` selects none of {len(pods)} pods ({name}: {text})")
    return selected


async def _probe(client: Client, pod: Object, where: Object) -> tuple[bool | None, str]:
    if http := where.get("http"):
        name = f"{meta.name(pod)}:{http['port']}"
        target = path(resource_of("pods"), meta.namespace(pod), name, "proxy") + http["path"]
        response = await client.raw("GET", target)
        output, outcome = response.body.decode(errors="replace"), f"status {response.status}"
        is_known, succeeded = '"kind":"Status"' not in output, 200 <= response.status < 300
    else:
        container = where.get("container") or pod["spec"]["containers"][0]["name"]
        code, output = await commands.execute(client, pod, container, where["exec"])
        is_known, succeeded, outcome = code not in _NOT_EXECUTED, code == 0, f"exit code {code}"
    text = f"{outcome}, {output.strip()[:SHOWN_CHARACTERS]!r}"
    return (succeeded and where.get("contains", "") in output if is_known else None), text
