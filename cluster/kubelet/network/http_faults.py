"""The fault `pod-http`: aborts, delays or changes the plain HTTP traffic of one pod and port."""

from __future__ import annotations

import asyncio
from functools import partial
from ipaddress import ip_address
from weakref import WeakValueDictionary

from actors.errors import ActorError
from actors.injection import Fault, Injection, Undo
from actors.seams import Randomness
from actors.tasks import Tasks
from cluster.kubelet.network import namespaces, pod_networks
from cluster.kubelet.network.http_interceptor import Interceptor, table_content
from cluster.kubelet.network.http_rules import HttpRule
from cluster.netfilter import command, owned_table, tcp_sockets

_POLL_S = 0.2


class PodHttpFaults:
    """Injects HTTP faults into the pods of one node, identified by its data directory."""

    def __init__(self, data_dir: str, randomness: Randomness) -> None:
        self._data_dir, self._randomness = data_dir, randomness
        self._interceptors: dict[tuple[str, int], Interceptor] = {}
        self._changing: WeakValueDictionary[tuple[str, int], asyncio.Lock] = WeakValueDictionary()
        self._tasks = Tasks()

    def fault(self) -> Fault:
        return Fault(self._begin, self._check)

    def _prepare(self, injection: Injection) -> tuple[HttpRule, str]:
        """Return the rule and the path of the pod's network namespace."""
        try:
            rule = HttpRule(injection.settings, injection.observed)
            for address in rule.settings.addresses:
                ip_address(address)
        except ValueError as error:
            raise _refusal(injection, str(error)) from error
        if not (
            path := pod_networks.namespace_path(self._data_dir, rule.settings.pod.get("uid", ""))
        ):
            raise _refusal(
                injection,
                "it has no network namespace on this node; the pod must be running without "
                "hostNetwork, in a cluster with pod networks and the runtime process",
            )
        return rule, path

    async def _check(self, injection: Injection) -> None:
        rule, _ = self._prepare(injection)
        table = owned_table.creation("trial", table_content(rule.settings.port, 1))
        if problem := await command.check("nft", "-f-", text=f"{table}\n"):
            raise _refusal(injection, f"it needs nftables 1.0 and Linux 5.13 or later: {problem}")
        try:
            tcp_sockets.check_reset()
        except OSError as error:
            cause = f"resetting open connections needs a kernel with INET_DIAG_DESTROY: {error}"
            raise _refusal(injection, cause) from error

    async def _begin(self, injection: Injection) -> Undo:
        rule, path = self._prepare(injection)
        key = path, rule.settings.port
        async with self._changing.setdefault(key, asyncio.Lock()):
            interceptor = self._interceptors.get(key) or Interceptor(
                path, rule.settings.addresses, rule.settings.port, self._randomness
            )
            interceptor.rules[rule] = asyncio.Event()
            if key not in self._interceptors:
                try:
                    await interceptor.start()
                except OSError as error:
                    raise _refusal(injection, str(error)) from error
                self._interceptors[key] = interceptor
        deleted = self._tasks.run("HTTP fault", self._end_with_pod(interceptor, rule), path)
        return partial(self._end, interceptor, rule, deleted)

    async def _end_with_pod(self, interceptor: Interceptor, rule: HttpRule) -> None:
        """Remove the fault when its pod is deleted.

        Otherwise, the proxy's sockets would keep the pod's network namespace alive.
        """
        while namespaces.is_held(interceptor.path):  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)
        await self._remove(interceptor, rule)

    async def _end(
        self, interceptor: Interceptor, rule: HttpRule, watching: asyncio.Task[None]
    ) -> None:
        if rule in interceptor.rules:
            watching.cancel()
            await self._remove(interceptor, rule)
        await asyncio.wait([watching])

    async def _remove(self, interceptor: Interceptor, rule: HttpRule) -> None:
        interceptor.rules.pop(rule).set()
        key = interceptor.path, rule.settings.port
        async with self._changing.setdefault(key, asyncio.Lock()):
            if not interceptor.rules and self._interceptors.get(key) is interceptor:
                del self._interceptors[key]
                await interceptor.stop()


def _refusal(injection: Injection, cause: str) -> ActorError:
    pod = injection.settings.get("pod") or {}
    name = f"{pod.get('namespace')}/{pod.get('name')}"
    return ActorError(f"cannot inject the HTTP fault into pod {name}: {cause}")
