"""Sends requests to a running application, and watches which connections its pods make."""

from __future__ import annotations

import contextlib
import http.client
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from urllib.parse import urljoin

from cluster.handle.cluster import Cluster
from cluster.lab.chaos.explore.application import TIMEOUT_S, Application
from cluster.lab.chaos.explore.dependencies import connections, urls, workloads
from cluster.lab.chaos.explore.dependencies.connections import Connection, Socket
from cluster.lab.chaos.explore.dependencies.urls import Url
from cluster.lab.chaos.explore.dependencies.workloads import Workload
from cluster.lifecycle.progress import Progress
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.rootless import access

QUIET_S = 6.0
"""The search for connections stops when this time has brought no new one."""
PATIENCE_S = 60.0
"""The time that a ready pod may need to open a port or a connection."""
OTHER_PORTS_S = 15.0
"""After one port has served a page, the search waits this long for the others."""
STEADY_S = 12.0
"""The time for which a URL must work after a server error. It exceeds the 10 s for which nginx
avoids a backend that was not listening yet."""
PODS_MAX = 8
"""The number of pods of each workload whose sockets are read."""
_POLL_S, _REQUEST_S, _REDIRECTS_MAX, _REQUESTS_PER_SAMPLE = 0.5, 5.0, 5, 4


@dataclass(frozen=True)
class _Response:
    problem: str = ""
    location: str = ""
    is_starting: bool = False
    """Whether a server that is still starting can look like this."""


class Observer:
    """Observes one instance of the application. Methods raise the errors of `Cluster`."""

    def __init__(
        self, cluster: Cluster, directory: str, application: Application, progress: Progress
    ) -> None:
        self._cluster, self._directory, self._progress = cluster, directory, progress
        self.services = application.objects("services")
        self.workloads = workloads.group(application.workloads(), application.objects("pods"))
        self._addresses = connections.AddressBook(self.workloads, self.services)
        self.started_s = time.monotonic()
        """When the last URL began to work, or else when the pods were ready."""
        self._application = application
        self._read_errors: dict[str, str] = {}
        self._read = set[str]()
        self._server_error_s: dict[Url, float] = {}
        """The time of each URL's latest response with a status from 500."""

    def lasting_workloads(self) -> list[Workload]:
        """Return the workloads, except for jobs such as migrations that have completed by now."""
        pods = self._application.objects("pods")
        completed = {meta.key(pod) for pod in pods if pod["status"].get("phase") == "Succeeded"}
        return [each for each in self.workloads if {*map(meta.key, each.pods)} - completed]

    def unread(self) -> dict[str, str]:
        """Return the lasting workloads whose sockets could never be read, each with the error."""
        names = (each.name for each in self.lasting_workloads() if each.name not in self._read)
        return {name: self._read_errors[name] for name in names}

    # ---- requests

    def _address(self, url: Url) -> str:
        key = f"{url.namespace}/{url.service}"
        [spec] = (each["spec"] for each in self.services if meta.key(each) == key)
        if spec["clusterIP"] != "None":
            return str(spec["clusterIP"])
        pods = (pod for each in self.workloads if each.name in url.workloads for pod in each.pods)
        for pod in pods:
            return str(pod["status"]["podIP"])
        raise RuntimeError(f"no pod is running for {url}; see `kubectl logs`")

    def _get(self, url: Url) -> _Response:
        address = self._address(url), url.port
        connection = http.client.HTTPConnection(*address)
        try:
            connection.sock = access.connect(self._directory, address, _REQUEST_S)
        except OSError as error:
            return _Response(problem=str(error), is_starting=True)
        try:
            connection.request("GET", url.path, headers={"Host": url.host})
            response = connection.getresponse()
            response.read(1 << 20)
        except (OSError, http.client.HTTPException) as error:
            is_starting = isinstance(error, TimeoutError)
            return _Response(problem=f"no HTTP response: {error!r}", is_starting=is_starting)
        finally:
            connection.close()
        status = response.status
        if status >= 500:
            self._server_error_s[url] = time.monotonic()
        problem = "" if 200 <= status < 400 else f"the response has status {status}"
        location = response.getheader("Location", "") if 300 <= status < 400 else ""
        return _Response(problem, location, is_starting=status >= 500)

    def await_url(self, url: Url) -> None:
        """Wait until a request succeeds. Raises RuntimeError."""
        started_s = time.monotonic()
        while (response := self._get(url)).problem:
            self._progress.detail(f"waiting for {url}: {response.problem}")
            limit_s = TIMEOUT_S if response.is_starting else OTHER_PORTS_S
            if time.monotonic() - started_s > limit_s:
                advice = "check the URL, which must serve plain HTTP"
                if response.is_starting:
                    advice = "check the server's logs and the URL's port"
                raise RuntimeError(f"{url} fails without any fault: {response.problem}; {advice}")
            time.sleep(_POLL_S)
        self.started_s = time.monotonic()

    def await_steady(self, requests: Sequence[Url]) -> None:
        """Wait until the server errors of the startup have stopped, or warn that they continue.

        One success is not enough: each worker of a proxy may keep its own list of failed backends.
        A trial would attribute the remaining errors to its fault.
        """
        deadline_s = time.monotonic() + PATIENCE_S
        while unsteady := [url for url in requests if self._has_recent_error(url)]:
            if time.monotonic() > deadline_s:
                self._progress.warn(
                    f"{unsteady[0]} keeps returning server errors without any fault, so the "
                    "results include errors that no fault caused; see `kubectl logs`"
                )
                return
            self._progress.detail(f"waiting until {unsteady[0]} has worked for {STEADY_S:g} s")
            for url in unsteady * _REQUESTS_PER_SAMPLE:
                self._get(url)
            time.sleep(_POLL_S)

    def _has_recent_error(self, url: Url) -> bool:
        error_s = self._server_error_s.get(url)
        return error_s is not None and time.monotonic() < error_s + STEADY_S

    def follow_redirects(self, url: Url) -> Url:
        """Return the page that a browser would show, unless another host serves it."""
        for _ in range(_REDIRECTS_MAX):
            target = urljoin(str(url), self._get(url).location).partition("#")[0]
            origin = f"http://{url.host}"
            if target == str(url) or not target.startswith(f"{origin}/"):
                break
            following = replace(url, path=target.removeprefix(origin))
            if not target.isascii() or self._get(following).problem:
                break
            url = following
        return url

    def find_urls(self) -> list[Url]:
        """Return a URL for each workload that serves HTTP on a port of a Service."""
        candidates = [*urls.candidates(self.services, self.workloads)]
        waiting, working = candidates, set[Url]()
        deadline_s = time.monotonic() + PATIENCE_S
        while waiting and time.monotonic() < deadline_s:
            self._progress.detail(f"waiting for {waiting[0]}")
            responses = {url: self._get(url) for url in waiting}
            if new := {url for url, response in responses.items() if not response.problem}:
                working |= new
                self.started_s = time.monotonic()
                deadline_s = min(deadline_s, self.started_s + OTHER_PORTS_S)
            waiting = [url for url, response in responses.items() if response.is_starting]
            time.sleep(_POLL_S if waiting else 0)
        for url in waiting:
            self._progress.warn(f"{url} is not checked: {responses[url].problem}")
        return urls.first_of_each([url for url in candidates if url in working])

    # ---- connections

    def find_connections(self, requests: Sequence[Url]) -> set[Connection]:
        """Send requests, and collect connections until no new ones appear."""
        observed = set[Connection]()
        changed_s = started_s = time.monotonic()
        while time.monotonic() < min(changed_s + QUIET_S, started_s + PATIENCE_S):
            if new := self._sample(requests) - observed:
                observed |= new
                changed_s = time.monotonic()
            time.sleep(_POLL_S)
        return observed

    def await_use(self, server: str, requests: Sequence[Url]) -> bool:
        """Wait until a workload has a client. Before that, no fault in it could matter."""
        deadline_s = time.monotonic() + PATIENCE_S
        while not any(each.server == server for each in self._sample(requests)):
            self._progress.detail(f"waiting for a connection to {server}")
            if time.monotonic() > deadline_s:
                return False
            time.sleep(_POLL_S)
        return True

    def _sample(self, requests: Sequence[Url]) -> set[Connection]:
        for url in [*requests] * _REQUESTS_PER_SAMPLE:  # A balancer takes its servers in turn.
            self._get(url)
        observed = set[Connection]()
        for workload in self.workloads:
            for pod in workload.pods[:PODS_MAX]:
                try:
                    observed.update(self._addresses.connections(pod, [*self._sockets(pod)]))
                except (OSError, ValueError) as error:
                    self._read_errors[workload.name] = str(error)  # It may be restarting.
                else:
                    self._read.add(workload.name)
        return observed

    def _sockets(self, pod: Object) -> Iterator[Socket]:
        container = pod["spec"]["containers"][0]["name"]
        handle = self._cluster.pod(meta.name(pod), meta.namespace(pod), container=container)
        tables = [handle.read_file("/proc/net/tcp", timeout_s=PATIENCE_S)]
        with contextlib.suppress(FileNotFoundError):  # The kernel has no IPv6.
            tables.append(handle.read_file("/proc/net/tcp6", timeout_s=PATIENCE_S))
        for table in tables:
            yield from connections.parse_sockets(table.decode())
