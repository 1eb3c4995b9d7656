"""One boot of a host whose clusters are on a loop file system: `DIRECTORY SEED|last|down`.

This program runs in new PID, mount and network namespaces, whose processes all die when it
exits. It checks what the previous boot had acknowledged, and then cuts the power under load.
"""

from __future__ import annotations

import fcntl
import glob
import itertools
import json
import os
import random
import struct
import sys
import threading
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import NoReturn

import ledger_pods
from patience import Limit, eventually, seconds
from stateful_cluster import StatefulCluster

from cluster.handle.cluster import Cluster
from cluster.lifecycle.progress import Progress
from cluster.lifecycle.store import store_backup

_EXT4_IOC_SHUTDOWN = 0x8004587D
_WITH_JOURNAL, _WITHOUT_JOURNAL = 1, 2
"""Unsynced data is lost either way. With the journal, the names of its files survive."""
_UP = ("--nodes=1", "--no-metrics", "--no-ingress", "--host-files=never", "--backup-every=2s")
_PORT = 5000
_VETERAN = "veteran"
"""The pod that lives through all cuts."""
MOMENTS = ("unpacking", "starting a container", "writing", "backing up", "pulling", "starting")


@dataclass
class Acknowledged:
    image: str = _VETERAN
    """The image that pods may still have to pull."""
    objects: list[str] = field(default_factory=list)
    ledgers: dict[str, list[str]] = field(default_factory=dict)


class Host:
    def __init__(self, directory: Path) -> None:
        self.cluster, self.directory = StatefulCluster(directory), directory
        self.journal, self.acknowledged = directory / "acknowledged.json", Acknowledged()
        self.failures: list[str] = []
        if self.journal.exists():
            self.acknowledged = Acknowledged(**json.loads(self.journal.read_text()))

    def create(self) -> None:
        self.cluster.raykube("up", *_UP, "--backup-keep=2", f"--wait={seconds(120):.0f}s")
        with self.cluster.api() as api:
            api.apply(ledger_pods.SHARED)
            self.load_image(_VETERAN)
            api.apply(ledger_pods.manifest(_VETERAN, f"loaded:{_VETERAN}", "local"))

    def start(self) -> None:
        self.cluster.raykube("start", f"--wait={seconds(120):.0f}s")

    def recover(self) -> None:
        backups = list(self.cluster.directory.glob("backups/*.db"))
        for backup in backups:
            store_backup.check_decryptable(str(backup), Progress(print))
        with ledger_pods.registry(self.directory, self.acknowledged.image, _PORT):
            self.start()
            with self.cluster.api() as api:
                self.check(api)
        writes = sum(map(len, self.acknowledged.ledgers.values()))
        print(
            f"  intact: {len(self.acknowledged.objects)} objects, {len(backups)} backups, "
            f"{len(self.acknowledged.ledgers)} pods with {writes} synced writes"
        )

    def check(self, api: Cluster) -> None:
        stored = {each["metadata"]["name"] for each in api.list("configmaps")}
        assert stored.issuperset(self.acknowledged.objects)
        for name, synced in self.acknowledged.ledgers.items():
            try:
                reported = eventually(partial(ledger_pods.report, api, name), usual_s=120)
            except AssertionError:
                print(api.describe())
                raise
            ledger_pods.assert_intact(name, reported, synced)

    def load_image(self, tag: str) -> None:
        archive = ledger_pods.write_image(self.directory / "loaded.tar", f"loaded:{tag}")
        self.cluster.raykube("images", "load", str(archive))

    def write_objects(self, api: Cluster, seed: int) -> None:
        for name in (f"object-{seed}-{number}" for number in itertools.count()):
            api.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})
            self.acknowledged.objects.append(name)
            time.sleep(0.1)

    def run_pod(self, api: Cluster, name: str, image: str, storage_class: str) -> None:
        if image.startswith("loaded:"):
            self.load_image(image.partition(":")[2])
        api.apply(ledger_pods.manifest(name, image, storage_class))
        self.follow(api, name)

    def follow(self, api: Cluster, name: str) -> None:
        earlier = self.acknowledged.ledgers.setdefault(name, [])
        while True:
            entries = eventually(partial(ledger_pods.synced_entries, api, name), usual_s=120)
            self.acknowledged.ledgers[name] = earlier + entries
            time.sleep(0.1)

    def spawn(self, work: Callable[..., None], *arguments: object) -> None:
        def run() -> None:
            try:
                work(*arguments)
            except Exception:
                self.failures.append(traceback.format_exc())

        threading.Thread(target=run, daemon=True).start()

    def wait_for(self, moment: str, has_come: Callable[[], object]) -> None:
        limit = Limit(120)
        while not has_come():
            assert not self.failures, self.failures[0]
            assert limit.left_s() > 0, f"the cluster was never {moment}"
            time.sleep(0.01)

    def new_files(self, pattern: str) -> Callable[[], set[Path]]:
        def listed() -> set[Path]:
            return set(map(Path, glob.glob(pattern, root_dir=self.cluster.directory)))

        before = listed()
        return lambda: listed() - before

    def cut_under_load(self, seed: int, moment: str, choices: random.Random) -> NoReturn:
        pulled, loaded = f"pulled-{seed}", f"loaded-{seed}"
        self.acknowledged.image = pulled
        ledgers = self.acknowledged.ledgers = {
            _VETERAN: self.acknowledged.ledgers.get(_VETERAN, [])
        }
        with (
            self.cluster.api() as api,
            ledger_pods.registry(self.directory, pulled, _PORT) as registry,
        ):
            others = f"--field-selector=metadata.name!={_VETERAN}"
            api.kubectl("delete", "pods,pvc", others, "--wait=false")
            has_come = {
                "pulling": lambda: registry.seen,
                "unpacking": self.new_files("images/layers/*"),
                "starting a container": self.new_files("nodes/*/pods/*/containers/main/0"),
                "backing up": self.new_files("backups/*"),
            }.get(moment, lambda: ledgers.get(pulled) and ledgers.get(loaded))
            classes = choices.sample(["local", "directory"], 2)
            self.spawn(self.write_objects, api, seed)
            self.spawn(self.follow, api, _VETERAN)
            self.spawn(self.run_pod, api, pulled, f"{registry.address}/{pulled}:1", classes[0])
            self.spawn(self.run_pod, api, loaded, f"loaded:{seed}", classes[1])
            self.wait_for(moment, has_come)
            self.cut(choices, delay_s_max=1.0)

    def cut(self, choices: random.Random, delay_s_max: float) -> NoReturn:
        time.sleep(delay_s_max * choices.random() ** 2)
        disk = self.cluster.directory.parent
        assert disk.is_mount(), "refusing to shut down another file system"
        assert not self.failures, self.failures[0]
        acknowledged = json.dumps(vars(self.acknowledged))
        flags = struct.pack("I", choices.choice([_WITH_JOURNAL, _WITHOUT_JOURNAL]))
        fcntl.ioctl(os.open(disk, os.O_RDONLY), _EXT4_IOC_SHUTDOWN, flags)
        self.journal.write_text(acknowledged)
        os._exit(0)


def main(directory: str, step: str) -> None:
    host = Host(Path(directory))
    if step == "down":
        host.cluster.raykube("down", "--all")
        return
    if step == "last":
        host.recover()
        return
    seed = int(step)
    choices, moment = random.Random(seed), MOMENTS[seed % len(MOMENTS)]
    if not host.journal.exists():
        host.create()
    elif moment == "starting":
        print(f"seed {seed}: cutting the power while the cluster is {moment}")
        has_begun = host.new_files("run/ray/session_2*")
        host.spawn(host.start)
        host.wait_for(moment, has_begun)
        host.cut(choices, delay_s_max=10.0)
    else:
        host.recover()
    print(f"seed {seed}: cutting the power while the cluster is {moment}")
    host.cut_under_load(seed, moment, choices)


if __name__ == "__main__":
    main(*sys.argv[1:])
