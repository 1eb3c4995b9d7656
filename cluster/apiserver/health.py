"""/healthz, /livez and /readyz, in kube-apiserver's format of one line per check."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from cluster.http.messages import Request, Response
from cluster.machinery.health_metrics import HealthMetrics

TEXT = "text/plain; charset=utf-8"
Check = Callable[[], str]
Checks = Mapping[str, Check]
"""Checks by name. Each returns "" on success, otherwise the problem."""


_BOOTSTRAPPED = (
    "bootstrap-controller", "rbac/bootstrap-roles", "scheduling/bootstrap-system-priority-classes",
    "start-cluster-authentication-info-controller", "start-legacy-token-tracking-controller",
    "start-service-ip-repair-controllers", "start-system-namespaces-controller",
)  # fmt: skip
_FOLLOWING = (
    "crd-informer-synced", "generic-apiserver-start-informers", "start-apiextensions-controllers",
    "start-apiextensions-informers", "start-apiserver-admission-initializer",
    "start-kube-aggregator-informers", "storage-readiness",
)  # fmt: skip
_REGISTERED = (
    "apiservice-discovery-controller", "apiservice-openapi-controller",
    "apiservice-openapiv3-controller", "apiservice-registration-controller",
    "apiservice-status-local-available-controller",
    "apiservice-status-remote-available-controller", "kube-apiserver-autoregistration",
)  # fmt: skip


def of_start(following: Check, bootstrapped: Check, registered: Check) -> dict[str, Check]:
    """Return the startup health checks under kube-apiserver's names.

    The three underlying checks report whether the caches have synced, the bootstrap objects exist,
    and the API groups are registered.
    """
    steps = ((_FOLLOWING, following), (_BOOTSTRAPPED, bootstrapped), (_REGISTERED, registered))
    found = {f"poststarthook/{name}": check for names, check in steps for name in names}
    return found | {"autoregister-completion": registered}


class HealthPages:
    """Serves /livez, /healthz, /readyz and /metrics/slis.

    /livez and /healthz run the `alive` checks, and /readyz runs additional checks.
    """

    def __init__(self, alive: Checks, ready: Checks) -> None:
        self._metrics = HealthMetrics()
        self._pages = {"livez": alive, "readyz": {**alive, **ready}, "healthz": alive}

    def answer(self, request: Request) -> Response | None:
        """Serve a health endpoint, or return None for other paths.

        `?verbose` lists the checks, and `/readyz/NAME` runs a single check.
        """
        if request.path.rstrip("/") == "/metrics/slis":
            for name, every in self._pages.items():
                self._failures(name, every)
            return Response(200, self._metrics.text().encode(), TEXT)
        page, _, only = request.path.strip("/").partition("/")
        checks = self._pages.get(page)
        if checks is None:
            return None
        excluded = set(request.query.get("exclude") or ())
        chosen = {n: c for n, c in checks.items() if n not in excluded and only in ("", n)}
        if only and not chosen:
            return Response(404, b"404 page not found\n", TEXT)
        failures = self._failures(page, chosen)
        return _page(page, chosen, failures, "verbose" in request.query)

    def _failures(self, page: str, checks: Checks) -> Mapping[str, str]:
        found = {name: problem for name, check in checks.items() if (problem := check())}
        for name in checks:
            self._metrics.record(page, name, name not in found)
        return found


def _page(page: str, checks: Iterable[str], failures: Mapping[str, str], verbose: bool) -> Response:
    if not failures and not verbose:
        return Response(200, b"ok", TEXT)
    lines = [
        f"[-]{name} failed: {failures[name]}" if name in failures else f"[+]{name} ok"
        for name in checks
    ]
    lines.append(f"{page} check {'failed' if failures else 'passed'}")
    return Response(500 if failures else 200, ("\n".join(lines) + "\n").encode(), TEXT)
