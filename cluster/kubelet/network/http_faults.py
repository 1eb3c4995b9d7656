"""The fault `pod-http`: aborts, delays or changes the plain HTTP traffic of one pod and port."""

from __future__ import annotations

import asyncio
import contextlib
import os
from ipaddress import ip_address
from weakref import WeakValueDictionary

from actors.errors import ActorError
from actors.injection import Fault, Injection, Undo
from actors.seams import Randomness
from actors.tasks import Tasks, wait_for
from cluster.engine.sandboxes import namespaces, pod_networks
from cluster.kubelet.network.http_interceptor import Interceptor, table_content
from cluster.kubelet.network.http_rules import HttpRule
from cluster.netfilter import command, owned_table, tcp_sockets

_POLL_S = 0.2


class PodHttpFaults:
    """Injects HTTP faults into the pods of one node, identified by its data directory."""

    def __init__(self, data_dir: str, randomness: Randomness) -> None:
        self._data_dir, self._randomness = data_dir, randomness
        self._interceptors: dict[tuple[int, int], Interceptor] = {}
        self._changing: WeakValueDictionary[tuple[int, int], asyncio.Lock] = WeakValueDictionary()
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
        namespace, is_over = _namespace_id(path), asyncio.Event()
        await self._add(injection, rule, path, namespace)
        following = self._tasks.run(
            "HTTP fault", self._follow(injection, rule, path, namespace, is_over), path
        )

        async def end() -> None:
            is_over.set()
            await asyncio.wait([following])

        return end

    async def _add(self, injection: Injection, rule: HttpRule, path: str, namespace: int) -> None:
        key = namespace, rule.settings.port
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

    async def _follow(
        self,
        injection: Injection,
        rule: HttpRule,
        path: str,
        namespace: int,
        is_over: asyncio.Event,
    ) -> None:
        """Keep the rule in the pod's current network namespace, which a power cut replaces.

        The proxy's sockets would keep a former namespace alive.
        """
        while not is_over.is_set():
            with contextlib.suppress(TimeoutError):
                await wait_for(is_over.wait(), _POLL_S)
            current = 0 if is_over.is_set() else _namespace_id(path)
            if current == namespace:
                continue
            if namespace:
                await self._remove(rule, namespace)
            if namespace := current:
                try:
                    await self._add(injection, rule, path, namespace)
                except ActorError as error:
                    injection.warn(str(error))
                    return

    async def _remove(self, rule: HttpRule, namespace: int) -> None:
        key = namespace, rule.settings.port
        interceptor = self._interceptors[key]
        interceptor.rules.pop(rule).set()
        async with self._changing.setdefault(key, asyncio.Lock()):
            if not interceptor.rules and self._interceptors.get(key) is interceptor:
                del self._interceptors[key]
                await interceptor.stop()


def _namespace_id(path: str) -> int:
    """Return the inode of the namespace that is mounted at `path`, or 0."""
    with contextlib.suppress(FileNotFoundError):
        return os.stat(path).st_ino if namespaces.is_held(path) else 0
    return 0


def _refusal(injection: Injection, cause: str) -> ActorError:
    pod = injection.settings.get("pod") or {}
    name = f"{pod.get('namespace')}/{pod.get('name')}"
    return ActorError(f"cannot inject the HTTP fault into pod {name}: {cause}")
