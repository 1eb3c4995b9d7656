"""Pulls images for pods, and records which credentials the registry accepted."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from actors.seams import Clock
from cluster.engine.images.names import Reference, parse
from cluster.engine.interface.images import (
    HOST_IMAGE,
    Credentials,
    Image,
    ImageService,
    PullFailed,
    Unreachable,
)
from cluster.kubelet.images import credentials, docker_login
from cluster.kubelet.images.providers import CredentialProviders
from cluster.kubelet.images.pull_records import PullRecords
from cluster.kubelet.images.verification import Access, PullSecret, Source, Verification
from cluster.machinery.meta import Object

Secrets = Callable[[], Awaitable[Sequence[Object]]]
"""Returns those of a pod's pull secrets that exist."""
Known = list[tuple[Credentials, Source]]


def from_config(
    config: Mapping[str, Any],
    service: ImageService,
    kind: str,
    clock: Clock,
    providers: CredentialProviders | None = None,
) -> ImageAccess:
    """Build the image access layer from the kubelet's settings. Raises ValueError.

    `kind` names the image service, because each service on a host keeps separate pull records.
    """
    store = config["image_store"] or os.path.join(config["data_dir"], "images")
    records = PullRecords(os.path.join(store, "pulls", kind), config["node_name"], clock)
    verification = Verification(**(config["image_credentials"] or {}))
    logins = docker_login.config_paths(config["data_dir"])
    return ImageAccess(service, records, verification, providers, logins)


class ImageAccess:
    def __init__(
        self,
        service: ImageService,
        records: PullRecords,
        verification: Verification,
        providers: CredentialProviders | None = None,
        docker_configs: Sequence[Path] = (),
    ) -> None:
        self._docker_configs = docker_configs
        self.service, self.records, self._providers = service, records, providers
        self._verification = verification

    async def may_use(
        self, reference: str, image: Image, secrets: Secrets, pod: Object | None = None
    ) -> bool:
        """Whether a pod with these secrets may use a local image without asking the registry."""
        if image == HOST_IMAGE:
            return True
        name = parse(reference)
        known = self.records.get(image.id)
        was_pulled = known is not None or self.records.is_pulling(str(name))
        if not self._verification.is_wanted(reference, was_pulled and not image.loaded):
            return True
        access = (known or {}).get(name.name, Access())
        if access.is_public:
            return True
        if not access.is_known:
            return False
        matching = access.matching([each for _, each in await self._known(name, secrets, pod)])
        if isinstance(matching, PullSecret) and matching not in access.secrets:
            with contextlib.suppress(OSError):  # On failure it is compared again next time.
                self._remember(reference, image, matching)
        return matching is not None

    async def pull(self, reference: str, secrets: Secrets, pod: Object | None = None) -> Image:
        """Pull an image. Raises PullFailed, or Unreachable, which may include a fallback image."""
        name, is_known = str(parse(reference)), True
        await self._settle(name)
        try:
            self.records.begin(name)
            image, source = await self._pull(
                reference, await self._known(parse(reference), secrets, pod)
            )
            self._remember(reference, image, source)
            return image
        except Unreachable as error:
            instead = error.instead
            if instead is None or await self.may_use(reference, instead, secrets, pod):
                raise
            raise Unreachable(str(error)) from None
        except OSError as error:
            is_known = False
            raise PullFailed(f"failed to record the pull of image {name}: {error}") from error
        except asyncio.CancelledError:
            is_known = False
            raise
        finally:
            self.records.end(name, is_known)

    async def _known(self, name: Reference, secrets: Secrets, pod: Object | None) -> Known:
        """Return the pod's credentials for an image."""
        found: Known = [*credentials.of_secrets(await secrets(), name)]
        if self._providers is not None and pod:
            found += await self._providers.find(name, pod)
        return found

    async def _pull(self, reference: str, known: Known) -> tuple[Image, Source]:
        """Pull an image with each of the pod's credentials in turn, and then with the host's.

        Return the image and the source of the credential that worked.
        """
        failures: list[str] = []
        logins = await asyncio.to_thread(docker_login.find, self._docker_configs, parse(reference))
        tries: list[tuple[Credentials | None, Source]] = [*known]
        tries += [(login, None) for login in logins]
        if not known:  # An expired login on the host must not block public images.
            tries.append((None, None))
        for each, source in tries:
            try:
                return await self.service.pull(reference, each), source
            except Unreachable:
                raise
            except PullFailed as error:
                failures.append(str(error))
        raise PullFailed("; ".join(dict.fromkeys(failures)))

    def forget(self, pod_uid: str) -> None:
        if self._providers is not None:
            self._providers.forget(pod_uid)

    async def _settle(self, name: str) -> None:
        """Mark an image as pulled if a kubelet was interrupted before it could record the pull.

        The new record lists no credentials, so every pod must verify its own with the registry
        before it may use the image.
        """
        if self.records.is_pulling(name):
            image = await self.service.find(name)
            if image not in (None, HOST_IMAGE) and self.records.get(image.id) is None:
                self.records.put(image.id, {})

    def _remember(self, reference: str, image: Image, source: Source) -> None:
        known, name = dict(self.records.get(image.id) or {}), parse(reference).name
        access = known.get(name, Access()).having(source)
        if known.get(name) != access:
            self.records.put(image.id, known | {name: access})
