"""An ordinary user's default cluster, on which helm installs the charts in RAYKUBE_CHARTS.

The host is emulated and has no route to the real network, because some charts contact cloud
metadata addresses or report their use.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from patience import seconds
from profile_hosts import login, profile_hosts

from cluster.lab.harness.hosts import Hosts
from cluster.machinery.meta import Object


class ChartCluster:
    """Each chart's release and namespace have the name of the chart's directory."""

    def __init__(self, hosts: Hosts) -> None:
        self.user = login(hosts)
        self.shared = hosts.shared

    def up(self, *options: str) -> None:
        self.user.raykube("up", f"--wait={seconds(180):.0f}s", *options)

    def load(self, archive: Path) -> None:
        self.user.raykube("images", "load", str(archive))
        archive.unlink()

    def apply(self, *objects: Object, namespace: str = "default") -> str:
        """Apply objects with kubectl, and return the warnings."""
        path = self.shared / "objects.json"
        path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
        result = self.user.tried("kubectl", "apply", "-n", namespace, "-f", str(path))
        assert result.returncode == 0, result.stderr
        return result.stderr

    def get(self, namespace: str, *words: str) -> Any:
        return json.loads(self.user.kubectl("get", "-n", namespace, "-o", "json", *words))

    def images(self, chart: str) -> list[str]:
        """Return the names of the images in a chart's manifests."""
        manifests = self.user.run("helm", "template", self._copy(chart), "--skip-tests")
        return sorted(set(re.findall(r'^[ -]+image: "?([^"\s]+)', manifests, re.MULTILINE)))

    @contextmanager
    def installed(self, chart: str, *options: str) -> Iterator[str]:
        """Install a chart, and yield helm's warnings. The release is removed afterwards."""
        release = (chart, "--namespace", chart, f"--timeout={seconds(120):.0f}s")
        install = ("helm", "install", *release, self._copy(chart), "--create-namespace")
        try:
            result = self.user.tried(*install, *options)
            print(result.stderr)
            assert result.returncode == 0, result.stderr
            yield result.stderr
        except BaseException:
            self._print_diagnosis(chart)
            raise
        finally:
            self.user.tried("helm", "uninstall", *release, "--no-hooks")
            # The next chart may need the ports and the CPU requests of these pods.
            self.user.kubectl("delete", "namespace", chart, "--wait=false", "--ignore-not-found")
            self.user.kubectl("delete", "pods", "--all", "-n", chart, "--grace-period=1")

    def _copy(self, chart: str) -> str:
        """Copy a chart to a directory that the user can read, and return the path."""
        copy = self.shared / "charts" / chart
        if not copy.exists():
            shutil.copytree(Path(os.environ["RAYKUBE_CHARTS"], chart), copy)
            subprocess.run(["chmod", "-R", "a+rX", copy.parent], check=True)
        return str(copy)

    def _print_diagnosis(self, namespace: str) -> None:
        for words in (
            ("get", "pods", "-o", "wide"),
            ("events", "--types=Warning"),
            ("logs", "--selector=!absent", "--all-containers", "--prefix", "--ignore-errors"),
        ):
            print(self.user.tried("kubectl", "-n", namespace, *words).stdout)


@contextmanager
def chart_cluster(*options: str, profile: str = "user") -> Iterator[ChartCluster]:
    with profile_hosts(profile, 1, ray=False, registry=False) as hosts:
        cluster = ChartCluster(hosts)
        cluster.up(*options)
        yield cluster
        cluster.user.raykube("down")
