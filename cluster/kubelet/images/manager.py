"""Applies image pull policies, with upstream's reasons and events.

A pull runs outside the pod's task, so that the pod can be deleted meanwhile. Failures back off per
pod and image, by default from 10 s doubling up to 300 s.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from actors.seams import Clock
from actors.tasks import Tasks, alongside, end
from cluster.engine.images.local import LocalImages
from cluster.engine.interface.images import HOST_IMAGE, Image, PullFailed, Unreachable
from cluster.kubelet.containers.backoff import Limits
from cluster.kubelet.images.access import ImageAccess, Secrets
from cluster.machinery.image_names import InvalidName, parse
from cluster.machinery.meta import Object

_ON_ITS_WAY = ("ContainerCreating", "", 60.0)
FIRST_PROGRESS_S = 10.0
"""Report a pull's progress after this time, and then at doubling intervals."""
Tell = Callable[[str, str, str], None]
"""Records a pod event: (type, reason, message)."""
_REMEDY = "Load the image with `raykube images load`, or name a mirror in `raykube up --registries`"
_OR_COMMAND = "or give the container a `command`, which then runs on the host's file system"
_ON_HOST = (
    'Instead of image "{}" the container uses the host\'s file system '
    "(`raykube up --host-files never` forbids it)"
)
_PRESENT = 'Container image "{}" already present on machine and can be accessed by the pod'
_AS_IT_WAS = 'Image "{}" is used as it is here, though its pull policy is Always'


class ImageNotReady(Exception):
    """A container's image is not available yet. The error holds the container's waiting reason."""

    def __init__(self, reason: str, message: str, retry_s: float) -> None:
        super().__init__(message)
        self.reason, self.message, self.retry_s = reason, message, retry_s


@dataclass(frozen=True)
class Request:
    """A request for the image that a container needs in order to start.

    `secrets` returns the pod's existing pull secrets. `changed` is called when a pull has finished
    or failed, and the caller should then repeat the request.
    """

    pod_uid: str
    container: str
    attempt: int
    image: str
    policy: str
    secrets: Secrets = field(compare=False)
    changed: Callable[[], None] = field(compare=False)
    has_command: bool = False
    """Whether the container could run without its image."""
    pod: Object = field(default_factory=dict, compare=False)

    @classmethod
    def of(
        cls,
        pod: Object,
        container: Object,
        attempt: int,
        fetch: Callable[[Sequence[str]], Awaitable[Mapping[Any, Object | None]]],
        changed: Callable[[], None],
    ) -> Request:
        """Build a request. `fetch` returns Secrets in the pod's namespace by name."""
        names = pull_secrets(pod)

        async def secrets() -> Sequence[Object]:
            found = await fetch(names) if names else {}
            return [secret for secret in found.values() if secret is not None]

        image = container.get("image") or ""
        uid, name = pod["metadata"]["uid"], container["name"]
        rest = (policy_of(container), secrets, changed, bool(container.get("command")))
        return cls(uid, name, attempt, image, *rest, pod)

    @property
    def key(self) -> tuple[str, str, int, str]:
        return self.pod_uid, self.container, self.attempt, self.image


@dataclass(frozen=True)
class _PullBackoff:
    message: str
    until_s: float
    delay_s: float
    told: bool = False


def pull_secrets(pod: Object) -> list[str]:
    """Return the names of a pod's pull secrets, including those that admission added."""
    return [each.get("name", "") for each in pod["spec"].get("imagePullSecrets") or ()]


def policy_of(container: Mapping[str, Any]) -> str:
    """Return a container's pull policy, applying the API server's default if it is unset."""
    given = container.get("imagePullPolicy")
    if given:
        return str(given)
    try:
        return "Always" if parse(container.get("image") or "").tag == "latest" else "IfNotPresent"
    except InvalidName:
        return "IfNotPresent"


class ImageManager:
    def __init__(self, access: ImageAccess, clock: Clock, limits: Limits) -> None:
        self._access, self._clock, self._limits = access, clock, limits
        self._tasks = Tasks(clock)
        self._pulls: dict[tuple[str, str, int, str], asyncio.Task[tuple[Image, float]]] = {}
        self._failed: dict[tuple[str, str], _PullBackoff] = {}
        self._loaded_ids: dict[tuple[str, str], str] = {}

    async def ensure(self, request: Request, tell: Tell) -> Image:
        """Return the image once the pull policy is satisfied. Raises ImageNotReady."""
        if request.key in self._pulls:
            image = self._finished(request, tell)
            if not image.is_remote:  # The pull policy applies to a fetched image as on its host.
                return image
        found = await self._present(request, tell)
        if found == HOST_IMAGE:
            return found
        if found is not None and found.loaded:
            self._reset_backoff_after_load(request, found)
        if found is not None and found.is_remote:
            raise self._start_pull(request, tell, is_remote=True)
        if found is not None and request.policy != "Always" and await self._may_use(request, found):
            tell("Normal", "Pulled", _PRESENT.format(request.image))
            return found
        if request.policy == "Never":
            text = f'Container image "{request.image}" is not present with pull policy of Never'
            tell("Warning", "ErrImageNeverPull", text)
            raise self._not_ready(tell, "ErrImageNeverPull", text)
        raise self._start_pull(request, tell, is_remote=False)

    def _reset_backoff_after_load(self, request: Request, image: Image) -> None:
        """Forget the failures from before the image was loaded, but not those since then."""
        place = (request.pod_uid, request.image)
        if self._loaded_ids.get(place) != image.id:
            self._loaded_ids[place] = image.id
            self._failed.pop(place, None)

    def _start_pull(self, request: Request, tell: Tell, *, is_remote: bool) -> ImageNotReady:
        self._hold_back(request, tell)
        source = " from other nodes" if is_remote else ""
        tell("Normal", "Pulling", f'Pulling image "{request.image}"{source}')
        pull = self._pull(request, tell, is_remote=is_remote)
        task = self._tasks.run("pull", pull, request.image, expected=PullFailed)
        self._pulls[request.key] = task
        task.add_done_callback(lambda _: request.changed())
        return ImageNotReady(*_ON_ITS_WAY)

    async def _may_use(self, request: Request, image: Image) -> bool:
        return await self._access.may_use(request.image, image, request.secrets, request.pod)

    async def _present(self, request: Request, tell: Tell) -> Image | None:
        try:
            parse(request.image)
        except InvalidName as error:
            text = f'Failed to apply default image tag "{request.image}": {error}'
            tell("Warning", "InspectFailed", text)
            raise self._not_ready(tell, "InvalidImageName", text) from None
        service = self._access.service
        try:
            if isinstance(service, LocalImages) and self._active_backoff(request):
                # Each waiting pod repeats this lookup every few seconds, so spare the API server.
                return await service.find(request.image, may_be_stale=True)
            return await service.find(request.image)
        except PullFailed as error:
            text = f'Failed to inspect image "{request.image}": {error}'
            tell("Warning", "InspectFailed", text)
            raise self._not_ready(tell, "ImageInspectError", text) from None

    def _active_backoff(self, request: Request) -> _PullBackoff | None:
        failed = self._failed.get((request.pod_uid, request.image))
        now_s = self._clock.wall()
        if failed is None or now_s >= failed.until_s:
            return None
        if now_s + failed.delay_s < failed.until_s:  # The clock was set back.
            return None
        return failed

    def _hold_back(self, request: Request, tell: Tell) -> None:
        failed = self._active_backoff(request)
        if failed is None:
            return
        text = f'Back-off pulling image "{request.image}"'
        if not failed.told:
            tell("Normal", "BackOff", text)
            told = _PullBackoff(failed.message, failed.until_s, failed.delay_s, told=True)
            self._failed[request.pod_uid, request.image] = told
        whole = f"{text}: ErrImagePull: {failed.message}"
        if not failed.told:
            tell("Warning", "Failed", "Error: ImagePullBackOff")
        remaining_s = failed.until_s - self._clock.wall()
        raise ImageNotReady("ImagePullBackOff", whole, self._recheck_s(remaining_s))

    def _recheck_s(self, wait_s: float) -> float:
        """Limit a wait during a pull's backoff, because the image may be loaded meanwhile."""
        return min(wait_s, self._limits.initial_s)

    async def _pull(self, request: Request, tell: Tell, *, is_remote: bool) -> tuple[Image, float]:
        """Pull an image, and return it with the duration in seconds."""
        begun_s, service = self._clock.now(), self._access.service
        async with alongside(self._report_progress(request.image, tell)):
            if is_remote and isinstance(service, LocalImages):
                image = replace(await service.fetch(request.image), is_remote=True)
            else:
                image = await self._access.pull(request.image, request.secrets, request.pod)
        return image, self._clock.now() - begun_s

    async def _report_progress(self, reference: str, tell: Tell) -> None:
        service, passed_s = self._access.service, 0.0
        while isinstance(service, LocalImages):
            wait_s = passed_s or FIRST_PROGRESS_S
            await self._clock.sleep(wait_s)
            passed_s += wait_s
            state = service.progress(reference) or "waiting for the registry or another pull"
            tell("Normal", "PullProgress", f'Image "{reference}" after {passed_s:.0f}s: {state}')

    def _finished(self, request: Request, tell: Tell) -> Image:
        if not self._pulls[request.key].done():
            raise ImageNotReady(*_ON_ITS_WAY)
        task = self._pulls.pop(request.key)
        error = asyncio.CancelledError() if task.cancelled() else task.exception()
        if error is None:
            self._failed.pop((request.pod_uid, request.image), None)
            image, took_s = task.result()
            tell("Normal", "Pulled", _pulled(request.image, image, took_s))
            return image
        if isinstance(error, Unreachable):
            return self._unreachable(request, tell, error)
        raise self._pull_failed(request, tell, str(error))

    def _unreachable(self, request: Request, tell: Tell, error: Unreachable) -> Image:
        """Return the fallback image if the container can run on it. Raises ImageNotReady."""
        instead = error.instead
        if instead == HOST_IMAGE and not request.has_command:
            raise self._pull_failed(request, tell, f"{error}. {_REMEDY}, {_OR_COMMAND}")
        if instead is None:
            raise self._pull_failed(request, tell, f"{error}. {_REMEDY}")
        self._failed.pop((request.pod_uid, request.image), None)
        is_host = instead == HOST_IMAGE
        text = _ON_HOST if is_host else _AS_IT_WAS
        tell("Warning", "RegistryUnreachable", f"{text.format(request.image)}: {error}. {_REMEDY}")
        return instead

    def _pull_failed(self, request: Request, tell: Tell, cause: str) -> ImageNotReady:
        place = (request.pod_uid, request.image)
        before = self._failed.get(place)
        delay_s = min(before.delay_s * 2, self._limits.max_s) if before else self._limits.initial_s
        self._failed[place] = _PullBackoff(cause, self._clock.wall() + delay_s, delay_s)
        tell("Warning", "Failed", f'Failed to pull image "{request.image}": {cause}')
        return self._not_ready(tell, "ErrImagePull", cause, self._recheck_s(delay_s / 2))

    def _not_ready(
        self, tell: Tell, reason: str, message: str, retry_s: float | None = None
    ) -> ImageNotReady:
        tell("Warning", "Failed", f"Error: {reason}")
        retry_s = self._limits.initial_s if retry_s is None else retry_s
        return ImageNotReady(reason, message, retry_s)

    async def forget(self, pod_uid: str) -> None:
        """Cancel a deleted pod's pulls. Downloaded data is kept for the next pull."""
        self._access.forget(pod_uid)
        for key in [key for key in self._failed if key[0] == pod_uid]:
            del self._failed[key]
        for key in [key for key in self._loaded_ids if key[0] == pod_uid]:
            del self._loaded_ids[key]
        await self._cancel([key for key in self._pulls if key[0] == pod_uid])

    async def stop(self) -> None:
        await self._cancel(list(self._pulls))

    async def _cancel(self, keys: Sequence[tuple[str, str, int, str]]) -> None:
        await end(*(self._pulls.pop(key) for key in keys))


def _pulled(name: str, image: Image, took_s: float) -> str:
    """Return the message of the Pulled event, in the standard format that tools parse."""
    took = f"{round(took_s, 3):g}s"
    size = f"Image size: {image.size_bytes} bytes."
    return f'Successfully pulled image "{name}" in {took} ({took} including waiting). {size}'
