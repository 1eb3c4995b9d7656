"""Measures the dashboard in headless Chromium, on a cluster with many simulated nodes.

usage: scripts/bench dashboard [--nodes 5000] [--pods 10000] [--minutes 10] [--pictures DIRECTORY]

A stress test replaces 5 pods a second throughout. The first view is timed from a cold start: the
page is opened as soon as the command has printed its URL.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from etcd import resident_bytes
from figures import tell
from playwright.sync_api import Page, sync_playwright
from whole import Whole, cpu_s, whole

from raykube import Cluster

TRIES = 9
OBSERVE_FRAMES = """window.longestFrame = 0;
new PerformanceObserver((list) => list.getEntries().forEach(
  (entry) => (longestFrame = Math.max(longestFrame, entry.duration))
)).observe({type: "longtask", buffered: true});"""


@contextlib.contextmanager
def running(cluster: Whole, *words: str) -> Iterator[subprocess.Popen[str]]:
    own = {"RAYKUBE_HOME": str(Path(cluster.folder).parent), "RAYKUBE_NAME": "bench"}
    command, pipes = [sys.executable, "-m", "cluster.cli", *words], {"stdout": subprocess.PIPE}
    with subprocess.Popen(command, env=os.environ | own, text=True, **pipes) as process:
        try:
            yield process
        finally:
            process.kill() if words[0] == "stress" else process.terminate()


def until(page: Page, selector: str, text: str = "") -> None:
    """Wait in the page, because Playwright's own waits poll at growing intervals."""
    script = """([selector, text]) => new Promise((resolve) => {
      const look = () => document.querySelector(selector)?.textContent.includes(text)
        ? resolve() : setTimeout(look, 20);
      look();
    })"""
    page.evaluate(script, [selector, text])


def first_view(page: Page, url: str) -> tuple[float, float]:
    """Return the seconds until the components are shown, and until nodes and pods are too."""
    page.goto("about:blank")
    begun_s = time.monotonic()
    page.goto(url)
    until(page, "svg.topology")
    shown_s = time.monotonic() - begun_s
    until(page, "svg.heat")
    return shown_s, time.monotonic() - begun_s


def change_s(page: Page, kube: Cluster, number: int) -> float:
    """Return the time from the creation of a pod until the open view lists it."""
    spec = {"schedulerName": "none", "containers": [{"name": "main", "image": "any"}]}
    name = f"change-{number}"
    kube.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    begun_s = time.monotonic()
    until(page, "main", name)
    return time.monotonic() - begun_s


def memory(page: Page) -> dict[str, float]:
    session = page.context.new_cdp_session(page)
    session.send("HeapProfiler.collectGarbage")
    heap, nodes = session.send("Runtime.getHeapUsage"), session.send("Memory.getDOMCounters")
    session.detach()
    used = heap["usedSize"] + heap.get("embedderHeapUsedSize", 0)
    return {"heap_mb": round(used / 1e6, 2), "dom_nodes": nodes["nodes"]}


def measure(cluster: Whole, kube: Cluster, page: Page, asked: argparse.Namespace) -> None:
    def result(name: str, unit: str, value: float, **facts: object) -> None:
        tell(name, unit, value, None, load=round(os.getloadavg()[0], 1), **facts)

    with running(cluster, "dashboard") as dashboard:
        url = dashboard.stdout.readline().strip()
        shown_s, complete_s = first_view(page, url)
        result("first view after a cold start", "s", shown_s, with_nodes_s=round(complete_s, 2))
        again = [first_view(page, url)[1] for _ in range(TRIES)]
        result("first view with nodes while another page is open", "s", statistics.median(again))
        page.goto(f"{url}#workloads?q=change")
        changes = [change_s(page, kube, number) for number in range(TRIES)]
        result("a change appears", "s", statistics.median(changes), max_s=round(max(changes), 2))
        first_view(page, url)
        used_s = cpu_s(dashboard.pid)
        for minute in range(1, asked.minutes + 1):
            page.wait_for_timeout(60_000)
            result(
                "longest task", "ms", page.evaluate("longestFrame"), minute=minute, **memory(page)
            )
        share = (cpu_s(dashboard.pid) - used_s) / (60 * asked.minutes)
        memory_mb = round(resident_bytes(dashboard.pid) / 1e6)
        result("CPU of the command", "cores", share, memory_mb=memory_mb)
        for view in ("cluster", "workloads", "experiments") if asked.pictures else ():
            page.goto(f"{url}#{view}")
            page.wait_for_timeout(3000)
            page.screenshot(path=f"{asked.pictures}/{view}.png", full_page=True)


def main() -> None:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--nodes", default="5000")
    parser.add_argument("--pods", type=int, default=10_000)
    parser.add_argument("--minutes", type=int, default=10)
    parser.add_argument("--pictures")
    asked = parser.parse_args()
    load = ["--nodes", asked.nodes, "--pods", str(asked.pods), "--churn", "5/s", "--watchers", "0"]
    with (
        whole("--nodes", "0") as cluster,
        running(cluster, "stress", *load, "--duration", "10h", "-o", "json") as stress,
        contextlib.closing(Cluster(Path(cluster.kubeconfig), None)) as kube,
        sync_playwright() as playwright,
    ):
        while sum(facts.get("pods", 0) for facts in cluster.facts("fleet")) < 0.99 * asked.pods:
            if stress.poll() is not None:
                raise SystemExit("the stress test has failed")
            time.sleep(1)
        page = playwright.chromium.launch(executable_path=shutil.which("chromium")).new_page()
        page.set_default_timeout(300_000)
        page.add_init_script(OBSERVE_FRAMES)
        measure(cluster, kube, page, asked)


if __name__ == "__main__":
    main()
