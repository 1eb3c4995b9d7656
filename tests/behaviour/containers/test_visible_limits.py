"""A program finds its memory limit in the way that a JVM does, with cgroup v1 and v2."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

import pytest
from patience import comes_true, seconds
from unprivileged_runtime import Node, equal, run

from cluster.engine.cgroups import detection
from cluster.engine.cgroups.limits import Limits
from cluster.engine.interface.containers import ContainerSpec, PodSandbox, Resources
from cluster.engine.runtime import ProcessRuntime
from cluster.kubelet.runtimes.reap import reap

LIMIT_BYTES = 256 << 20
READ_LIMIT = """
paths = dict(line.strip().split(":", 2)[1:] for line in open("/proc/self/cgroup"))
is_v1 = "memory" in paths
for fields in map(str.split, open("/proc/self/mountinfo")):
    if fields[4] == ("/sys/fs/cgroup/memory" if is_v1 else "/sys/fs/cgroup"):
        root, point = fields[3:5]
        break  # A JVM takes the first mount, even if another one hides it.
assert ".." not in root
below = paths["memory" if is_v1 else ""].removeprefix(root)
name = "memory.limit_in_bytes" if is_v1 else "memory.max"
limit = open(f"{point}/{below}/{name}").read()
assert open(f"{point}/{name}").read() == limit  # Dask looks only here.
print(limit, flush=True)
"""


@pytest.mark.needs("containers", "mounts", "cgroups", "runc")
@pytest.mark.parametrize("executor", ["builtin", "runc"])
@pytest.mark.parametrize("has_cgroups", [True, False], ids=["cgroups", "measured"])
def test_the_program_and_its_commands_see_the_current_limit(
    tmp_path: Path, executor: str, has_cgroups: bool
) -> None:
    data_dir = str(tmp_path)
    tree = detection.open_tree(data_dir) if has_cgroups else None
    runtime = ProcessRuntime(data_dir, groups=tree, oci_runtime=executor)
    log = tmp_path / "log"
    spec = ContainerSpec(
        pod_uid="pod",
        name="main",
        attempt=0,
        container_id=tmp_path.name,
        command=[sys.executable, "-Sc", f"{READ_LIMIT}\nimport signal; signal.pause()"],
        env={},
        log_path=str(log),
        sandbox=PodSandbox("pod", cgroup_parent="pod"),
        resources=Resources(memory_limit_bytes=LIMIT_BYTES),
    )

    async def scenario() -> None:
        await runtime.start(lambda _uid: None)
        try:
            if tree is not None:
                tree.create("pod", Limits())
            await runtime.run(spec)
            await comes_true(log.read_text)
            assert f" {LIMIT_BYTES}\n" in log.read_text()
            await runtime.resize(spec.container_id, Resources(memory_limit_bytes=2 * LIMIT_BYTES))
            command = [sys.executable, "-Sc", READ_LIMIT]
            result = await runtime.exec(
                spec.container_id, command, timeout_s=seconds(), output_bytes_max=999
            )
            assert result.output.split() == [b"%d" % (2 * LIMIT_BYTES)]
        finally:
            await runtime.stop()

    try:
        asyncio.run(scenario())
    finally:
        reap(data_dir)


async def read_limit(node: Node) -> None:
    resources = Resources(memory_limit_bytes=LIMIT_BYTES)
    container = await node.start("", sys.executable, "-Sc", READ_LIMIT, resources=resources)
    equal((await node.exit_code(container), node.log(container)[0]), (0, str(LIMIT_BYTES)))


@pytest.mark.needs("containers", "other-user", "cgroups")
@pytest.mark.parametrize("host", ["subordinate", "user", "restricted"])
def test_the_limit_is_visible_on_the_hosts_network_without_root(tmp_path: Path, host: str) -> None:
    run(host, read_limit, tmp_path)
