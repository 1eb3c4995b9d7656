"""A real kubelet with one pod, into which tests inject faults as an experiment does."""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import containerd
import dockerd
import pytest
from kubelet_rig import Object, Rig, run
from patience import comes_true, seconds

from actors.errors import ActorError
from actors.injection import Evidence, Injection
from actors.injection.inject import EVIDENCE, HEAL, inject
from actors.seams import system_seams
from cluster.engine.interface.containers import Container
from cluster.kubelet.faults.helpers.serving import NAME
from cluster.kubelet.runtimes.reap import reap

RUNTIMES = [
    "builtin",
    pytest.param(
        "runc",
        marks=[pytest.mark.more, pytest.mark.needs("runc")],
    ),
    pytest.param("cri", marks=[pytest.mark.more, pytest.mark.needs("cri")]),
    pytest.param("docker", marks=[pytest.mark.more, pytest.mark.needs("docker")]),
]
IDLE = ("sleep", "100000")


@contextlib.contextmanager
def _runtime(name: str, data_dir: Path) -> Iterator[Object]:
    if name not in ("cri", "docker"):
        yield {"oci_runtime": name}
        return
    with contextlib.closing(containerd.Containerd() if name == "cri" else dockerd.Dockerd()) as own:
        pause = {"sandbox_image": containerd.PAUSE} if name == "docker" else {}
        try:
            yield {"runtime": name, "runtime_endpoint": own.endpoint, **pause}
        finally:
            reap(str(data_dir))


class FaultyPod:
    """The pod `target`. Its first container is `main`."""

    def __init__(self, rig: Rig) -> None:
        self.rig = rig

    async def create(self, *command: str, others: Sequence[str] = (), **spec: Any) -> None:
        container = {"imagePullPolicy": "IfNotPresent"} | spec.pop("container", {})
        main = {"name": "main", "image": "any", "command": command or IDLE} | container
        containers = [main, *(main | {"name": name} for name in others)]
        self.rig.create("target", containers=containers, **spec)
        await self.ready()
        self.uid = self.rig.pod("target")["metadata"]["uid"]

    async def ready(self, status: str = "True") -> None:
        await comes_true(
            lambda: self.rig.condition("target", "Ready") == status,
            lambda: self.rig.pod("target").get("status"),
        )

    async def delete(self) -> None:
        self.rig.delete("target")
        await comes_true(lambda: self.rig.pod("target") is None)

    def status(self, index: int = 0) -> Any:
        return self.rig.pod("target")["status"]["containerStatuses"][index]

    def container(self, name: str = "main") -> Container:
        return (self.rig.kubelet.container_attempts("default", "target", name) or ())[-1]

    def log(self) -> list[str]:
        lines = Path(self.container().log_path).read_text().split("\n")[:-1]
        return [line.split(" ", 3)[3] for line in lines]

    async def execute(self, *command: str) -> str:
        """Return the output of a command in the container."""
        result = await self.rig.kubelet._runtime.exec(
            self.container().container_id, command, timeout_s=seconds(), output_bytes_max=1 << 16
        )
        return result.output.decode().strip()

    async def shell(self, script: str) -> str:
        return await self.execute("sh", "-c", script)

    async def inject(
        self, fault: str, for_s: float = 1000, *, dry_run: bool = False, **settings: Any
    ) -> str:
        """Return the injection's ID."""
        pod = {"namespace": "default", "name": "target", "uid": self.uid}
        settings = {"pod": pod, "pods": [pod], "containers": [], "connections": "Drop"} | settings
        injection = Injection(fault, settings, for_s, uuid.uuid4().hex, dry_run)
        await inject(system_seams(), injection, self.rig.kubelet.faults())
        return injection.id

    async def refuses(self, cause: str, fault: str, **settings: Any) -> None:
        with pytest.raises(ActorError, match=cause):
            await self.inject(fault, dry_run=True, **settings)

    async def heal(self, name: str = "") -> None:
        await inject(system_seams(), Injection(HEAL, id=name))

    async def evidence(self, name: str) -> Evidence:
        return (await inject(system_seams(), Injection(EVIDENCE, id=name)))[name]

    async def observes(self, name: str, what: str, at_least: float = 1) -> None:
        async def observed() -> bool:
            evidence = await self.evidence(name)
            assert evidence.get(what, 0) >= at_least, evidence
            return True

        await comes_true(observed)

    def helpers(self) -> list[int]:
        """List this node's fault helpers and their children."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                is_helper = (process / "comm").read_text(errors="replace").strip() == NAME
                if is_helper and bytes(self.rig.data_dir) in (process / "cmdline").read_bytes():
                    found.append(int(process.name))
        return found

    async def nothing_is_left(self) -> None:
        await comes_true(lambda: not self.helpers(), "all helpers exit")
        await comes_true(lambda: not list(self.rig.data_dir.glob("pods/*/faults/*")), "no records")


def with_pod(
    rig: Rig, test: Callable[[FaultyPod], Awaitable[None]], runtime: str = "builtin", **config: Any
) -> None:
    """Run a test, end its faults, and verify that they leave nothing behind."""
    pod = FaultyPod(rig)

    async def whole() -> None:
        try:
            assert rig.kubelet._node.groups is not None or not config.get("cgroups", True)
            await test(pod)
        finally:
            await asyncio.shield(pod.heal())
        await pod.nothing_is_left()

    with _runtime(runtime, rig.data_dir) as own:
        run(rig, whole, **own, **config)
