"""Reads a StressProfile: the objectives of a stress test, and the user's objects and traffic."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from functools import cache
from importlib import resources
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from cluster.lab.agent.senders import REQUEST_ID
from cluster.lab.chaos.consistency import client_options
from cluster.lab.chaos.consistency import spec as workloads
from cluster.lab.stress import manifests
from cluster.lab.stress.conditions import compile_condition
from cluster.lab.stress.latencies import OPERATOR, RAYKUBE
from cluster.lab.stress.templates import Template
from cluster.machinery import durations, meta
from cluster.machinery.codec import yaml_codec
from cluster.machinery.config_files import FieldError
from cluster.machinery.customresources.documents import Documents
from cluster.machinery.meta import Object

KUBERNETES, FAULTS = "kubernetes", "faults"
POD_START, READY, FINALIZE = "podStart", "ready", "finalize"
REQUESTS_BYTES_MAX = 700_000
"""The rendered requests must fit into the Secret of the generators."""
CONNECTIONS_MAX = 256
"""The default limit of one load generator."""
PAUSE = "registry.k8s.io/pause:3.10"
PODS = "pods"
"""The name of the built-in set of pods."""
_SERVICE = re.compile(r"([a-z0-9-]+)\.([a-z0-9-]+)(?:\.svc\b|(?=[:/]|$))")


class TemplateSource(NamedTuple):
    text: str
    path: str


@cache
def _parsed(source: TemplateSource) -> Template:
    return Template(source.text, source.path)


@dataclass(frozen=True)
class ObjectSet:
    """A set of objects and its load. It is plain data, so that it can be sent to other hosts."""

    name: str
    count: int
    churn_per_s: float
    p99_s: Mapping[str, float]
    """The set's objectives, by verb and for POD_START."""
    template: TemplateSource | None = None
    """None selects the built-in pod."""
    ready: str | None = None
    """The readiness condition. None selects the default of the kind."""
    ready_s: float = 0.0
    """The limit of the p99 reconcile latency."""
    expects_operator: bool = False
    """Whether the profile explicitly asks for the reconcile latency."""
    finalize_s: float = 0.0
    updates_per_s: float = 0.0
    update: TemplateSource | None = None
    input_vars: Mapping[str, Any] = field(default_factory=dict)

    def to_dict(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_dict(cls, values: Mapping[str, Any]) -> ObjectSet:
        sources = {
            key: TemplateSource(*values[key]) for key in ("template", "update") if values[key]
        }
        return cls(**{**values, **sources})

    def build(self, number: int) -> Object:
        """Return the object with this number, counted from 1. Raises ValueError."""
        if self.template is None:
            return _pod(number)
        template = _parsed(self.template)
        obj, *more = manifests.objects(template, {"Replica": number, **self.input_vars})
        if more:
            raise ValueError(f"{template.path} has several objects; give each one its own entry")
        if meta.namespace(obj):
            raise ValueError(f"{template.path}: remove metadata.namespace; the run chooses it")
        if not obj["metadata"].get("generateName"):
            obj["metadata"]["name"] = meta.name(obj) or f"{self.name}-{number:06d}"
        return obj

    def patch(self, replica: int, number: int) -> Object:
        """Return a patch, given the numbers of the object and of its update. Raises ValueError."""
        if self.update is None:
            return {}
        values = {"Replica": replica, "Update": number, **self.input_vars}
        match manifests.documents(_parsed(self.update), values):
            case [dict(document)]:
                return document
        raise ValueError(f"{self.update.path}: expected one merge patch")

    @property
    def is_changing(self) -> bool:
        return bool(self.churn_per_s or self.updates_per_s)


@dataclass(frozen=True)
class Traffic:
    name: str
    rate: float
    p99_s: float
    failed_percent: float
    generators: int | None
    connections: int | None
    http: Object | None
    workload: workloads.Workload
    """Describes the generators' pods and clients."""

    @property
    def endpoints(self) -> list[str]:
        """The URL or the endpoints, without credentials and queries."""
        if self.http:
            return [self.http["url"].partition("?")[0]]
        return [*map(self.workload.endpoint, range(len(self.workload.endpoints)))]

    @property
    def services(self) -> list[tuple[str, str]]:
        """The name and the namespace of each Service that the endpoints may refer to."""
        matches = filter(None, map(_SERVICE.search, self.endpoints))
        return [(match[1], match[2]) for match in matches]

    @property
    def has_image(self) -> bool:
        """Whether the generators' pods can run on a cluster other than raykube."""
        return "image" in self.workload.client

    @property
    def target(self) -> str:
        return ", ".join(self.endpoints)


@dataclass(frozen=True)
class Profile:
    p99_s: Mapping[str, float]
    """p99 latency objectives, by verb and for POD_START."""
    failed_percent: float
    objects: Sequence[ObjectSet] = ()
    traffic: Sequence[Traffic] = ()
    operator: Object = field(default_factory=dict)
    directory: Path = Path()

    @property
    def has_subject(self) -> bool:
        """Whether the profile explicitly tests a program of the user."""
        return bool(self.traffic or self.operator) or any(s.expects_operator for s in self.objects)

    def pods(self, count: int, churn_per_s: float) -> ObjectSet:
        """Return the default workload: `count` pods, of which `churn_per_s` are replaced each
        second.
        """
        p99_s = _applicable(self.p99_s, churn_per_s, has_pods=True)
        return ObjectSet(PODS, count, churn_per_s, p99_s)


def _applicable(
    limits_s: Mapping[str, float], churn_per_s: float, *, has_pods: bool
) -> dict[str, float]:
    """Return the latency limits that apply to a set of objects.

    Without churn there are no writes or pod starts in the steady state, so their limits are
    omitted.
    """
    measured = ["create", "delete"] * bool(churn_per_s) + ["get", "list"]
    measured += [POD_START] * bool(churn_per_s and has_pods)
    return {what: limits_s[what] for what in measured}


def _pod(number: int) -> Object:
    container = {"name": "main", "image": PAUSE, "resources": {"requests": {"cpu": "10m"}}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": f"pod-{number:06d}", "labels": {"app": "stress"}},
        "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]},
    }


def read(name: str) -> Profile:
    """Read a profile by name or path. Raises OSError, or ValueError listing all problems."""
    own = resources.files(__package__)
    file = own.joinpath("profiles", f"{name}.yaml") if name in (KUBERNETES, FAULTS) else Path(name)
    return client_options.read_file(
        file.read_bytes(), name, "traffic", lambda found: parse(found, Path(name).parent)
    )


def parse(document: Object, directory: Path = Path()) -> Profile:
    """Validate a StressProfile document and build the profile. Raises ValueError.

    Template paths are relative to `directory`.
    """
    spec = _schema().read(document)["spec"]
    client_options.check(spec, "traffic")
    p99_s, failed_percent = _seconds(spec["p99"]), spec["failedRequestsPercent"]
    sets, traffic, names = [], [], {PODS}
    for part in ("objects", "traffic"):
        for number, entry in enumerate(spec[part]):
            try:
                if entry["name"] in names:
                    raise ValueError(f"the name {entry['name']} is in use; choose another one")
                names.add(entry["name"])
                if part == "objects":
                    sets.append(_object_set(entry, p99_s, directory))
                else:
                    traffic.append(_traffic(entry, failed_percent, directory))
            except ValueError as error:
                place = f"spec.{part}[{number}]"
                raise FieldError(place, f"{place}: {error}") from None
    return Profile(p99_s, failed_percent, sets, traffic, spec.get("operator", {}), directory)


@cache
def _schema() -> Documents:
    """Return the schema of profiles, with the fields that traffic shares with experiments."""

    def fields(definition: Object, name: str) -> Object:
        spec = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
        properties: Object = spec["properties"][name]["items"]["properties"]
        return properties

    own, experiment = (
        yaml_codec.decode(resources.files(package).joinpath("definition.yaml").read_bytes())
        for package in ("cluster.lab.stress", "cluster.lab.chaos.spec")
    )
    workload, http = fields(experiment, "workloads"), fields(experiment, "checks")["http"]
    del http["properties"]["followRedirects"]
    http["properties"]["insecureSkipTLSVerify"] = {"type": "boolean"}
    del http["properties"]["url"]["format"]  # Only the rendered URL must be valid.
    http["properties"]["variants"] = {"type": "integer", "minimum": 1, "maximum": 10_000}
    client = {"type": "object", "default": {}, "properties": workload["client"]["properties"]}
    shared = {name: workload[name] for name in ("kind", "endpoints", "keys")}
    fields(own, "traffic").update(shared, http=http, client=client)
    return Documents(json.dumps(own).encode())


def _seconds(limits: Mapping[str, str]) -> dict[str, float]:
    try:
        return {what: durations.seconds(text) for what, text in limits.items()}
    except ValueError as error:
        raise ValueError(f"p99: expected a duration such as 500ms or 2s: {error}") from None


def _template(entry: Object, name: str, directory: Path) -> TemplateSource:
    source = entry[name]
    if "\n" in source or source.startswith("{") or ": " in source:
        return TemplateSource(source, name)
    return TemplateSource(manifests.read_text(directory / source), str(directory / source))


def _object_set(entry: Object, defaults_s: Mapping[str, float], directory: Path) -> ObjectSet:
    name, churn_per_s = entry["name"], entry["churnPerSecond"]
    template = _template(entry, "template", directory)
    spec = ObjectSet(name, entry["count"], churn_per_s, {}, template, input_vars=entry["inputVars"])
    first = spec.build(1)
    if meta.name(first) == meta.name(spec.build(2)) != "" and (entry["count"] > 1 or churn_per_s):
        raise ValueError(
            f"every object would be named {meta.name(first)}; use {{{{.Replica}}}} in the name, "
            "or set count: 1 and churnPerSecond: 0"
        )
    has_pods = any(manifests.pod_templates(first))
    p99_s = _applicable(defaults_s, churn_per_s, has_pods=has_pods) | _seconds(entry["p99"])
    if ready := entry.get("ready"):
        compile_condition(ready)
    is_explicit, ready_s = bool(ready) or READY in p99_s, p99_s.pop(READY, defaults_s[READY])
    finalize_s = p99_s.pop(FINALIZE, defaults_s.get(FINALIZE, ready_s))
    spec = replace(
        spec,
        p99_s=p99_s,
        ready=ready,
        ready_s=ready_s,
        expects_operator=is_explicit,
        finalize_s=finalize_s,
    )
    if "update" not in entry:
        return spec
    p99_s.setdefault("patch", defaults_s["patch"])
    update = _template(entry, "update", directory)
    spec = replace(spec, updates_per_s=entry["updatesPerSecond"], update=update)
    if all(spec.patch(1, 1) == spec.patch(1, number) for number in range(2, 20)):
        raise ValueError("update always gives the same patch; use {{.Update}} in a value")
    return spec


def _requests(http: Object) -> Iterator[tuple[str, str | None, dict[str, str]]]:
    """Yield the target, body and headers of each variant, so that generators need not render."""
    parse, size = cache(lambda text: Template(text, "http")), 0

    def render(text: str, variant: int) -> str:
        values = {"Variant": variant, "RequestID": REQUEST_ID}
        return parse(text).render(values) if "variants" in http else text

    for variant in range(1, http.get("variants", 1) + 1):
        url = urlsplit(render(http["url"], variant))
        if url.netloc != urlsplit(http["url"]).netloc:
            raise ValueError("the host of http.url cannot vary; add a traffic entry for each host")
        target = (url.path or "/") + (f"?{url.query}" if url.query else "")
        if " " in target:
            raise ValueError("http.url contains a space; write %20, or set variants for a template")
        body = render(http["body"], variant) if "body" in http else None
        headers = {name: render(text, variant) for name, text in http.get("headers", {}).items()}
        size += len(json.dumps([target, body, headers]))
        if size > REQUESTS_BYTES_MAX and variant > 1:
            raise ValueError(f"the requests are too large; lower http.variants to {variant - 1}")
        yield target, body, headers


def has_unrendered_template(http: Object) -> bool:
    """Return whether a traffic entry's request looks like a template but is sent as written."""
    if "variants" in http:
        return False
    [(target, body, headers)] = http["requests"]
    return any("{{" in text for text in (target, body or "", *headers.values()))


def _traffic(entry: Object, failed_percent: float, directory: Path) -> Traffic:
    name, http, rate = entry["name"], entry.get("http"), entry["requestsPerSecond"]
    if name in (OPERATOR, RAYKUBE):
        raise ValueError(f"the name {name} is reserved; choose another one")
    if http and (not (url := urlsplit(http["url"])).hostname or url.port == 0 or url.username):
        raise ValueError("http.url needs a host, and no credentials; use an Authorization header")
    if http:
        http = http | {"requests": [*_requests(http)], "body": None}
    workload = {
        "kind": "http", "endpoints": [http and http["url"]], **entry, "namespace": "", "pods": 1,
        "client": {"nodeSelector": {}, **entry["client"]}, "operationsPerSecond": rate,
        "clients": entry.get("connections", CONNECTIONS_MAX), "hold": "0s",
        "checker": {"timeout": "0s", "memory": "1"},
    }  # fmt: skip
    return Traffic(
        name, rate, durations.seconds(entry["p99"]),
        entry.get("failedRequestsPercent", failed_percent), entry.get("generators"),
        entry.get("connections"), http, workloads.read(workload, str(directory)),
    )  # fmt: skip
