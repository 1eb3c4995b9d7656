"""The API server component, which assembles, starts and stops the server's parts."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
import platform
import ssl
from collections.abc import Callable, Sequence
from dataclasses import asdict
from functools import partial
from typing import Any, cast

from actors import prometheus
from actors import settings as component_settings
from actors.component import Config, Health
from actors.followed_file import FollowedFile
from actors.injection import Fault
from actors.seams import Seams
from actors.seams.clock import next_tick
from actors.tasks import Tasks, wait_for
from cluster.apiserver import (
    bootstrap,
    cluster_info,
    configuration_metrics,
    health,
    openid,
    request_log,
    routing,
    security,
    serving_tls,
)
from cluster.apiserver.admission import compose, selection
from cluster.apiserver.admission.compose import AdmissionDependencies
from cluster.apiserver.admission.plugins import default_plugins
from cluster.apiserver.admission.registered import PreparedObjects
from cluster.apiserver.aggregation import authentication_info
from cluster.apiserver.aggregation.aggregation import Aggregation
from cluster.apiserver.app import App
from cluster.apiserver.audit.recorder import Auditor
from cluster.apiserver.authz import bootstrap as roles
from cluster.apiserver.aux_storage import AuxStorage
from cluster.apiserver.catalogue import Catalogue
from cluster.apiserver.context import Context
from cluster.apiserver.definitions.controller import DefinitionController
from cluster.apiserver.definitions.installed import Parts
from cluster.apiserver.definitions.manager import Definitions
from cluster.apiserver.discovery import CurrentDiscovery
from cluster.apiserver.egress import Egress
from cluster.apiserver.fairness import bootstrap as flows
from cluster.apiserver.fairness.dangling import DanglingConditions
from cluster.apiserver.handlers.component_statuses import ComponentStatuses
from cluster.apiserver.identity_lease import IdentityLease
from cluster.apiserver.injection.faults import ApiFaults
from cluster.apiserver.kubelet_client import KubeletClient
from cluster.apiserver.membership import REFRESH_S, Membership
from cluster.apiserver.metrics import Metrics
from cluster.apiserver.openapi import OpenApi
from cluster.apiserver.served_resource import ServedResource
from cluster.apiserver.settings import ApiServerSettings
from cluster.apiserver.tracing import configuration
from cluster.apiserver.tracing.tracer import Tracer
from cluster.apiserver.webhook_identities import WebhookIdentities
from cluster.apiserver.webhooks import WebhookClient, WebhookError
from cluster.http import component_metrics, zpages
from cluster.http.listener import HttpListener
from cluster.http.messages import Request, Response
from cluster.http.zpages import ZPages
from cluster.machinery import feature_gates, keys, resources
from cluster.machinery.builtin import table
from cluster.machinery.codec import json_codec
from cluster.machinery.customresources import definition
from cluster.machinery.release import GIT_VERSION, GO_ARCHITECTURES, MAJOR, MINOR
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError
from cluster.storage import cache, compactor, encryption, views
from cluster.storage.cache import ResourceCache
from cluster.storage.claim_repair import ClaimRepair
from cluster.storage.claims import Allocator
from cluster.storage.event_leases import SharedLeases
from cluster.storage.feed import Feed, Progress
from cluster.storage.generated_names import name_suffix
from cluster.storage.listing import Lister
from cluster.storage.namespace_guard import NamespaceGuard
from cluster.storage.quota_devices import QuotaDevices
from cluster.storage.quotas import Quotas
from cluster.storage.registry import Environment, Registry
from cluster.storage.version_feed import VersionFeed
from raftstore.client import StoreClient
from raftstore.errors import StoreError
from raftstore.types import Store

log = logging.getLogger(__name__)

OWN_PATHS = ("/healthz", "/livez", "/metrics", "/metrics/slis", "/readyz", "/version")
PROBE_S = 1.0
PROBE_TIMEOUT_S = 3.0
LEAVE_TIMEOUT_S = 2.0
ENDPOINT_S = 0.05
"""Interval at which a starting server checks its own readiness."""


class ApiServer:
    """The API server component.

    If no `store` is passed, it connects to the store members listed in its settings. /healthz and
    /readyz fail for as long as `startup_check` reports a problem.
    """

    def __init__(
        self, store: Store | None = None, startup_check: health.Check = str,
        aux_store: Store | None = None,
    ) -> None:  # fmt: skip
        self._given_store, self._startup_check = store, startup_check
        self._given_aux_store = aux_store
        self._clients: list[StoreClient] = []
        self._aux: AuxStorage | None = None
        self._listener: HttpListener | None = None
        self._feed: Feed | None = None
        self._views: dict[Resource, VersionFeed] = {}
        self._auditor: Auditor | None = None
        self._membership: Membership | None = None
        self._tasks = Tasks()
        self.address: str | None = None
        self._store_problem = "not checked yet"
        self.bootstrapped = False
        self._leaving = False
        self._has_joined = False
        self._has_published_cas = True
        self._encrypted: encryption.EncryptedStore | None = None
        self._files: list[FollowedFile] = []
        self._webhooks: list[WebhookClient] = []

    async def start(self, seams: Seams, config: Config) -> None:
        """Start listening immediately. /readyz succeeds once the store and caches are available."""
        settings = self._settings = component_settings.read(ApiServerSettings, config)
        for warning in feature_gates.check(settings.feature_gates or {}, whole_cluster=False):
            log.warning("%s", warning)
        self._seams, self._tasks = seams, Tasks(seams.clock)
        self._draining = asyncio.Event()
        self._egress = Egress(
            seams, settings.egress_selector_config, has_tracing=bool(settings.tracing_config)
        )
        store = await self._open_store(seams, settings)
        self._compose(store)
        assert self._feed is not None
        self._feed.start()
        if self._auditor is not None:
            self._auditor.log.start()
        self._definitions.start()
        self._definition_controller.start()
        self._aggregation.start()
        host, _, port = settings.address.rpartition(":")
        handle = request_log.recording(self._app.handle)
        self._listener = HttpListener(seams, handle, flows=routing.is_proxied)
        self._tls = serving_tls.ServingTls(settings, self._listener.disconnect)
        tls, kubelets = self._tls.context, self._context.kubelets
        self._follow_certificates(self._tls.paths, self._reload_tls)
        self._follow_certificates(kubelets.paths, kubelets.reload)
        await self._listener.start(host, int(port), tls)
        self.address = f"{host}:{self._listener.port}"
        if settings.address_for_pods:
            listen = partial(self._listener.start_when_routed, settings.address_for_pods, tls)
            self._tasks.keep("address for pods", listen)
        if settings.control_plane_endpoint:
            self._tasks.keep("control plane endpoint", partial(self._join_endpoint, tls))
        elif settings.localhost_port:
            await self._listener.start("127.0.0.1", settings.localhost_port, tls)
        elif settings.also_on_localhost:
            self._tasks.run("localhost", self._listen_on_localhost(self._listener, tls))
        own = (settings.advertise_address or host, self._listener.port)
        self._membership = Membership(store, seams, self._served, own)
        for file in self._files:
            self._tasks.keep("followed file", file.run)
        self._tasks.keep("signer of tokens", self._context.issuer.signer.run)
        self._tasks.keep("issuer check", self._security.issuers.warn_if_unreachable)
        self._tasks.keep("store probe", self._probe)
        self._tasks.keep("bootstrap", self._maintain)
        self._tasks.keep("fairness", self._fairness.run)
        self._tasks.keep("claim repair", ClaimRepair(store, seams).run)
        interval_s = settings.compaction_interval_s
        compact = partial(compactor.run, store, seams, self._feed, interval_s)
        self._tasks.keep("compaction", compact)
        if (aux := self._aux) is not None:
            aux.feed.start()
            self._tasks.keep("auxiliary store probe", partial(self._probe_aux, aux))
            compact = partial(compactor.run, aux.store, seams, aux.feed, interval_s)
            self._tasks.keep("auxiliary store compaction", compact)

    def _follow_certificates(self, paths: Sequence[str], reload: Callable[[], None]) -> None:
        async def use(_: bytes) -> None:
            reload()

        interval_s = min(self._settings.config_reload_s, serving_tls.RELOAD_S)
        self._files += [FollowedFile(path, self._seams.clock, use, interval_s) for path in paths]

    def _reload_tls(self) -> None:
        front_proxy_cas = security.front_proxy_cas(self._settings)
        self._tls.reload()
        self._security.trust_front_proxy(front_proxy_cas)
        self._has_published_cas = False

    async def _listen_on_localhost(self, listener: HttpListener, tls: ssl.SSLContext) -> None:
        """Serve `kubectl port-forward` to Ray's pod, which connects to localhost."""
        try:
            await listener.start("127.0.0.1", listener.port, tls)
        except OSError as error:
            log.warning("failed to listen on 127.0.0.1:%d: %s", listener.port, error)

    async def _join_endpoint(self, tls: ssl.SSLContext) -> None:
        """Listen on the shared control plane endpoint once this server is ready.

        Until then, the other API servers on the host handle the endpoint's connections.
        """
        while self._problems():
            await self._seams.clock.sleep(ENDPOINT_S)
        assert self._listener is not None
        if localhost_port := self._settings.localhost_port:
            await self._listener.start("127.0.0.1", localhost_port, tls, shared=True)
        host, _, port = self._settings.control_plane_endpoint.rpartition(":")
        await self._listener.start(host, int(port), tls, shared=True)
        self._has_joined = True

    async def _open_store(self, seams: Seams, settings: ApiServerSettings) -> Store:
        store = self._given_store or await self._dialled(settings.store, settings.store_id)
        if settings.aux_resources:
            aux = self._given_aux_store or await self._dialled(
                settings.aux_store, settings.aux_store_id
            )
            self._aux = AuxStorage(aux, store, seams, settings)
        if not settings.encryption:
            return store
        rules = encryption.load(settings.encryption, seams)
        await rules.start()
        self._encrypted = encryption.EncryptedStore(store, rules)
        interval_s = settings.config_reload_s
        others = [self._aux.encrypt_like(self._encrypted)] if self._aux else []
        self._files.append(
            encryption.following(self._encrypted, settings.encryption, seams, interval_s, *others)
        )
        return cast(Store, self._encrypted)

    async def _dialled(self, members: Sequence[str], store_id: str) -> Store:
        client = StoreClient(list(members), self._settings.store_tls, store_id=store_id)
        self._clients.append(client)
        await client.start(self._seams)
        return client

    def _compose(self, store: Store) -> None:
        seams, settings = self._seams, self._settings
        builtin = table.served(settings.runtime_config)
        deferred = views.deferred(builtin)
        own = {
            r: ResourceCache(r, table.strategy(r).fields, converted=r in deferred) for r in builtin
        }
        caches = cache.by_prefix({r: each for r, each in own.items() if r not in deferred})
        aux = self._aux
        self._feed = Feed(store, seams, aux.take_caches(caches) if aux else caches)
        for resource, view in deferred.items():
            feed = aux.feed if aux and aux.holds(resource) else self._feed
            read = partial(feed.read, prefix := keys.prefix(resource))
            self._views[resource] = VersionFeed(feed, own[resource], view, seams, read)
            caches[prefix].mirrors.append(self._views[resource])
        self._allocator = Allocator(
            store, settings.service_cidr, seams.randomness, self._service_cidrs
        )
        leases = SharedLeases(store, seams, settings.event_ttl_s)
        gated = feature_gates.disabled_admission_plugins(settings.feature_gates or {})
        plugins = selection.read(
            [name for name in settings.enable_admission_plugins if name not in gated],
            [*settings.disable_admission_plugins, *gated],
            settings.admission_control_config_file,
        )
        is_guarded = "NamespaceLifecycle" in plugins.names
        guard = NamespaceGuard(store, caches["/registry/namespaces/"], enabled=is_guarded)
        counted = "ResourceQuota" in plugins.names
        quotas_with = partial(
            Quotas,
            store,
            caches["/registry/resourcequotas/"],
            wall=self._seams.clock.wall,
            enabled=counted,
            limited=plugins.of("ResourceQuota").get("limitedResources") or (),
            devices=QuotaDevices(caches),
        )
        quotas = quotas_with(self._feed)
        gates = settings.feature_gates or {}
        env = Environment(store, seams, self._feed, self._allocator, leases, guard, quotas, gates)
        env = dataclasses.replace(env, fenced=aux.fenced) if aux else env
        aux_env = aux.environment(env, quotas_with) if aux else env
        self._catalogue = Catalogue()
        self._served = self._catalogue.served
        for resource in builtin:
            home = aux_env if aux and aux.holds(resource) else env
            progress: Progress = self._views.get(resource, home.feed)
            form = deferred.get(resource)
            its_env = dataclasses.replace(home, feed=progress) if form else home
            registry = Registry(resource, table.strategy(resource), own[resource], its_env, form)
            lister = Lister(home.store, progress, own[resource], form)
            warning = table.KINDS[f"{resource.api_version}/{resource.plural}"].warning
            served = ServedResource(resource, registry, lister, progress, warning=warning)
            self._catalogue.put(f"{resource.api_version}/{resource.plural}", [served])
        self._compose_definitions(store, env)
        assert self._feed is not None
        secured = self._security = security.compose(
            self._egress, settings, self._served, self._feed
        )
        statuses = ComponentStatuses(store.status, self._lease, seams.clock)
        bindings = resources.find("v1/bindings")
        self._catalogue.ask([*secured.reviews.resources, *statuses.resources, bindings])
        self._files += secured.files
        self._legacy = secured.legacy_tokens
        self._auditor, self._fairness = secured.auditor, secured.fairness
        classes = self._served["scheduling.k8s.io/v1/priorityclasses"].registry.cache
        self._classes: PreparedObjects[dict[str, Any]] = PreparedObjects(classes, lambda obj: obj)
        usual = default_plugins(
            self._find_account,
            self._find_class,
            settings.default_toleration_s,
            lambda: name_suffix(seams),
            secured.node_restriction,
        )
        dependencies = AdmissionDependencies(seams, self._catalogue, secured, self._webhook_client)
        self._pod_security_metrics = dependencies.pod_security
        self._context = Context(
            self._egress.cluster,
            self._catalogue,
            self._feed,
            compose.chain(dependencies, usual, plugins),
            KubeletClient(self._egress.cluster, settings.kubelet_tls),
            Metrics(),
            secured.lookup,
            secured.issuer,
            self._draining,
            secured.authorizer,
        )
        catalogue, metrics = self._catalogue, self._context.metrics
        catalogue.on_change(lambda: metrics.set_served(catalogue.resources))
        self._aggregation = Aggregation(
            self._egress.cluster,
            settings.proxy_client or {},
            self._catalogue,
            secured.lookup,
            self._feed,
        )
        self._discovery = CurrentDiscovery(self._catalogue, self._aggregation)
        openapi = OpenApi(self._catalogue, GIT_VERSION, self._aggregation.schemas)
        checks = self._checks()
        alive = {"ping": _well, "log": _well, "etcd": checks["etcd"]} | health.of_start(
            checks["informer-sync"], checks["bootstrap"], checks["autoregister"]
        )
        health_pages = health.HealthPages(alive, checks)
        openid_pages = openid.OpenIdPages(secured.issuer, settings.address)
        pages = [
            health_pages.answer,
            self._page,
            self._discovery.answer,
            openapi.answer,
            openid_pages.answer,
            ZPages("kube-apiserver", asdict(settings), OWN_PATHS, seams.clock.wall).answer,
        ]
        secured.reviews.admission = self._context.admission
        questions = (secured.reviews, statuses)
        self._app = App(
            self._context, secured, pages, questions, self._aggregation, self._tracer(settings)
        )
        self._faults = ApiFaults(self._app, self._context)

    def _tracer(self, settings: ApiServerSettings) -> Tracer:
        if not settings.tracing_config:
            return Tracer(self._seams)
        from cluster.apiserver.tracing.exporter import Exporter

        wanted = configuration.load(settings.tracing_config)
        exporter = Exporter(wanted.endpoint, settings.name, self._seams)
        self._tasks.keep("traces", exporter.run)
        return Tracer(self._seams, exporter.record, wanted.per_million)

    def _service_cidrs(self) -> list[dict[str, Any]]:
        """Return the cached ServiceCIDRs."""
        served = self._served["networking.k8s.io/v1/servicecidrs"]
        entries = served.registry.cache.entries(keys.prefix(served.resource))
        return [entry.decode() for entry in entries]

    def _compose_definitions(self, store: Store, env: Environment) -> None:
        """Set up the watching, serving and status updates of CustomResourceDefinitions."""
        assert self._feed is not None
        served = self._served[definition.KEY]
        webhooks = self._webhook_client(WebhookIdentities({}))
        parts = Parts(store, self._seams, self._feed, env, webhooks, served.registry.cache)
        self._definitions = Definitions(parts, self._catalogue)
        self._definition_controller = DefinitionController(parts, served)

    def _webhook_client(self, identities: WebhookIdentities) -> WebhookClient:
        client = WebhookClient(
            self._egress.control_plane, self._service_address, identities, self._egress.cluster
        )
        self._webhooks.append(client)
        return client

    async def _service_address(self, namespace: str, name: str) -> str:
        """Return the cluster IP of a webhook's Service."""
        try:
            service = json_codec.decode(
                await self._served["v1/services"].registry.get(namespace, name)
            )
        except ApiError as error:
            raise WebhookError(error.message) from error
        spec = service.get("spec") or {}
        if spec.get("type") == "ExternalName":
            return str(spec["externalName"])
        address = spec.get("clusterIP")
        if not address or address == "None":
            raise WebhookError(f'service "{namespace}/{name}" has no cluster IP')
        return str(address)

    def _lease(self, name: str) -> dict[str, Any] | None:
        """Return a Lease in kube-system from the cache."""
        registry = self._served["coordination.k8s.io/v1/leases"].registry
        entry = registry.cache.get(registry.key("kube-system", name))
        return None if entry is None else entry.decode()

    async def _find_account(self, namespace: str, name: str) -> dict[str, Any] | None:
        return await self._find(self._served["v1/serviceaccounts"], namespace, name)

    async def _find_class(self, name: str) -> dict[str, Any] | None:
        served = self._served["scheduling.k8s.io/v1/priorityclasses"]
        if name:
            return await self._find(served, "", name)
        return next((each for each in self._classes.all if each.get("globalDefault")), None)

    async def _find(
        self, served: ServedResource, namespace: str, name: str
    ) -> dict[str, Any] | None:
        """Return an object from the cache, or from the store if it is not cached."""
        registry = served.registry
        entry = registry.cache.get(registry.key(namespace, name))
        if entry is not None:
            return entry.decode()
        try:
            return json_codec.decode(await registry.get(namespace, name))
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            return None

    # -- in the background -------------------------------------------------------------------

    async def _probe(self) -> None:
        """Probe the store every second, so that /readyz never has to wait for it."""
        assert self._feed is not None
        while True:
            self._store_problem = await _problem_of(self._feed)
            await next_tick(self._seams.clock, PROBE_S)

    async def _probe_aux(self, aux: AuxStorage) -> None:
        while True:
            aux.problem = await _problem_of(aux.feed)
            await next_tick(self._seams.clock, PROBE_S)

    async def _maintain(self) -> None:
        """Create the bootstrap objects, then keep this server registered as a Service endpoint.

        Failed steps are retried, for example after a store outage.
        """
        assert self._membership is not None
        assert self._listener is not None
        assert self._feed is not None
        dangling = DanglingConditions(self._served)
        leases = self._served["coordination.k8s.io/v1/leases"]
        identity = IdentityLease(leases, self._seams, self._settings.name)
        while True:
            delay_s = REFRESH_S
            try:
                if not self.bootstrapped:
                    address = self._allocator.first_address
                    cidr, dns = self._settings.service_cidr, self._settings.name_servers
                    await bootstrap.ensure(self._served, address, self._listener.port, cidr, dns)
                    await self._feed.fresh()
                    await asyncio.gather(
                        roles.ensure(self._served),
                        flows.ensure(self._served),
                        bootstrap.ensure_runtime_classes(
                            self._served, self._settings.runtime_classes
                        ),
                        authentication_info.ensure(self._served["v1/configmaps"], self._settings),
                        cluster_info.ensure(self._served["v1/configmaps"], self._settings),
                        self._legacy.begin(),
                    )
                try:
                    # A rolling restart stops the next server as soon as this server is ready.
                    await self._membership.refresh()
                finally:
                    self.bootstrapped = True  # Clients with its address can use it regardless.
                await dangling.refresh(self._seams.clock.now())
                if not self._has_published_cas:
                    await authentication_info.ensure(self._served["v1/configmaps"], self._settings)
                    self._has_published_cas = True
                if self._aux is None or not self._aux.holds_leases:
                    await identity.refresh()
                elif not self._aux.problem:  # An outage must not delay the endpoints' refresh.
                    with contextlib.suppress(TimeoutError):
                        await wait_for(identity.refresh(), PROBE_TIMEOUT_S)
            except (ApiError, StoreError) as error:
                log.info("waiting for the store: %s", error)
                delay_s = REFRESH_S if self.bootstrapped else 0.1
            except Exception as error:  # the server's own objects could not be kept up to date
                self._tasks.failed("bootstrap", error)
            await self._seams.clock.sleep(delay_s)

    # -- pages -------------------------------------------------------------------------------

    def _checks(self) -> dict[str, Any]:
        return {
            "etcd": lambda: self._store_problem,
            **({"etcd-override-0": self._aux.check} if self._aux else {}),
            "kms-providers": lambda: self._encrypted.rules.problem if self._encrypted else "",
            "informer-sync": lambda: "" if self._following() else "the caches are loading",
            "bootstrap": lambda: self._startup_check() if self.bootstrapped else "not finished",
            "autoregister": lambda: "" if self._aggregation.registered else "not finished",
            "shutdown": lambda: "process is shutting down" if self._leaving else "",
        }

    def _following(self) -> bool:
        return self._feed is not None and self._feed.ready.is_set()

    def _page(self, request: Request) -> Response | None:
        path = request.path.rstrip("/")
        if path == "/version":
            return Response(200, json_codec.encode(version()))
        if path == "/metrics":
            return Response(200, self._metrics(), prometheus.CONTENT_TYPE)
        if not path:
            paths = [*self._discovery.paths, *OWN_PATHS, *zpages.PATHS]
            paths += ["/openapi/v2", "/openapi/v3", *openid.PATHS]
            return Response(200, json_codec.encode({"paths": sorted(paths)}))
        return None

    def _metrics(self) -> bytes:
        assert self._feed is not None
        assert self._listener is not None
        objects = sum(len(served.registry.cache) for served in self._served.values())
        gauges = [
            ("apiserver_storage_objects", "objects in the watch caches", float(objects)),
            ("apiserver_cache_revision", "store revision reached", float(self._feed.revision)),
            ("apiserver_connections", "open connections", float(self._listener.connections)),
            ("apiserver_store_up", "1 if the store responds", float(not self._store_problem)),
        ]
        more = [
            *component_metrics.lines(),
            *self._tasks.failures.lines(),
            *self._security.certificates.metrics(),
            *self._security.authorization_metrics.lines(),
            *self._aggregation.metrics(),
            *self._fairness.metrics(),
            *self._pod_security_metrics.lines(),
            *self._security.impersonation.metrics(),
            *self._context.issuer.metrics(),
            *configuration_metrics.lines(
                self._settings.name, self._files, self._security.issuers.issuers
            ),
        ]
        return self._context.metrics.text(gauges, more)

    # -- the rest of the component protocol --------------------------------------------------

    def faults(self) -> dict[str, Fault]:
        """Return the API faults that can be injected: see `cluster.apiserver.injection`."""
        return {"api": Fault(self._faults.begin)}

    def _problems(self) -> list[str]:
        return [f"{name}: {p}" for name, check in self._checks().items() if (p := check())]

    async def health(self) -> Health:
        problems = [client.refusal for client in self._clients if client.refusal]
        problems += self._problems()
        if self._settings.control_plane_endpoint and not self._has_joined:
            problems.append("does not listen at the control plane endpoint yet")
        revision = self._feed.revision if self._feed is not None else 0
        facts = {"revision": revision, "watchers": self._context.metrics.watchers}
        return Health(not problems, "; ".join(problems), facts)

    async def stop(self) -> None:
        """Shut down gracefully.

        The server removes itself from the `kubernetes` endpoints, closes its watches, finishes the
        requests in progress and stops listening.
        """
        self._leaving = True
        await self._tasks.stop()
        if self._membership is not None:
            with contextlib.suppress(ApiError, StoreError, TimeoutError):
                async with asyncio.timeout(LEAVE_TIMEOUT_S):
                    await self._membership.leave()
        if self._listener is not None:
            delay_s = self._settings.shutdown_delay_s
            await self._seams.clock.sleep(delay_s)  # lets load balancers notice
            self._draining.set()
            await self._listener.stop()
            self._context.kubelets.close()
        if getattr(self, "_definitions", None) is not None:
            await self._legacy.stop()
            await self._aggregation.stop()
            await self._definition_controller.stop()
            await self._definitions.stop()
            for client in self._webhooks:
                client.close()
        if self._feed is not None:
            await self._feed.stop()
        for view in self._views.values():
            await view.stop()
        if self._aux is not None:
            await self._aux.feed.stop()
        for store in self._clients:
            await store.stop()
        if self._encrypted is not None:
            await self._encrypted.rules.stop()
        if self._auditor is not None:
            await self._auditor.log.stop()


def _well() -> str:
    return ""


async def _problem_of(feed: Feed) -> str:
    """Return why the feed's store cannot be read, or ""."""
    try:
        async with asyncio.timeout(PROBE_TIMEOUT_S):
            await feed.current_revision()
    except TimeoutError:
        return "the store does not respond"
    except StoreError as error:
        return str(error) or type(error).__name__
    return ""


def version() -> dict[str, str]:
    """Return the body of `/version`. kubectl compares major and minor with its own."""
    return {
        "major": MAJOR,
        "minor": MINOR,
        "emulationMajor": MAJOR,
        "emulationMinor": MINOR,
        "minCompatibilityMajor": MAJOR,
        "minCompatibilityMinor": str(int(MINOR) - 1),
        "gitVersion": GIT_VERSION,
        "gitCommit": "",
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "",
        "compiler": f"python{platform.python_version()}",
        "platform": f"linux/{GO_ARCHITECTURES.get(platform.machine(), platform.machine())}",
    }
