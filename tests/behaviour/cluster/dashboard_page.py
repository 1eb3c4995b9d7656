"""Starts `raykube dashboard`, and opens its page in the system's Chromium."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator

from cluster_commands import RAYKUBE, Cluster
from patience import seconds
from playwright.sync_api import Page, expect, sync_playwright

CHROMIUM = shutil.which("chromium")


@contextlib.contextmanager
def serving(cluster: Cluster, *options: str) -> Iterator[str]:
    """Provide the URL that the command prints."""
    command = [*RAYKUBE, "dashboard", "--name", cluster.name, *options]
    environment = os.environ | {"RAYKUBE_HOME": cluster.home}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.stdout.readline().strip()
        finally:
            process.terminate()
    assert process.returncode == 0


@contextlib.contextmanager
def browsing(**options: object) -> Iterator[Page]:
    """Provide a page. Script errors and violations of the content security policy fail the test."""
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home,
        sync_playwright() as playwright,
    ):
        # Chromium writes settings and caches outside its profile too.
        environment = {"PATH": os.environ["PATH"], "HOME": home, "TMPDIR": home}
        browser = playwright.chromium.launch(
            executable_path=CHROMIUM, env=environment, timeout=1000 * seconds(60)
        )
        page, errors = browser.new_page(**options), []
        page.set_default_timeout(1000 * seconds(60))
        expect.set_options(timeout=1000 * seconds(60))
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.on("console", lambda line: "Security Policy" in line.text and errors.append(line.text))
        yield page
        browser.close()
    assert not errors
