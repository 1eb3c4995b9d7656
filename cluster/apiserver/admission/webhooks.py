"""MutatingAdmissionWebhook and ValidatingAdmissionWebhook, which call external servers."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

from actors.seams import Seams
from cluster.apiserver.admission import admission_review, evaluation, matching, reinvocation
from cluster.apiserver.admission.admission_review import AdmissionResponse, InvalidResponse
from cluster.apiserver.admission.chain import Review
from cluster.apiserver.admission.evaluation import Conditions, Evaluation
from cluster.apiserver.admission.matching import Matcher
from cluster.apiserver.admission.registered import PreparedObjects
from cluster.apiserver.admission.reinvocation import ReinvocationState
from cluster.apiserver.admission.versions import CONVERTED, ConvertedWrite, Versions
from cluster.apiserver.audit.policy import PATCH_ANNOTATIONS
from cluster.apiserver.authz.attributes import Authorizer
from cluster.apiserver.webhooks import WebhookClient, WebhookError
from cluster.machinery import null_fields, status
from cluster.machinery.cel import CelError
from cluster.machinery.codec import json_codec
from cluster.machinery.errors import BadRequest, PatchError
from cluster.machinery.kinds import Kind
from cluster.machinery.meta import Object
from cluster.machinery.patch import json_patch
from cluster.machinery.resources import Resource
from cluster.storage.cache import ResourceCache
from cluster.storage.offload import LazyValue

T = TypeVar("T")
FindForm = Callable[[Resource], Kind | None]
DEFAULT_TIMEOUT_S = 10
SAFE = ("None", "NoneOnDryRun")
MUTATING = "mutation.webhook.admission.k8s.io"
VALIDATING = "validating.webhook.admission.k8s.io"


@dataclass(frozen=True)
class Hook:
    """One admission webhook. `index` is its position in the webhook configuration."""

    configuration: str
    index: int
    raw: Mapping[str, Any]
    matcher: Matcher
    conditions: LazyValue[Conditions]
    """Compiled for the first write that the matcher selects."""

    @property
    def name(self) -> str:
        return str(self.raw["name"])

    @property
    def fails(self) -> bool:
        """Whether a write is rejected when the webhook fails."""
        return bool(self.raw.get("failurePolicy", "Fail") != "Ignore")


def _conditions(raw: Mapping[str, Any]) -> LazyValue[Conditions]:
    large = bool(raw.get("matchConditions"))
    return LazyValue(partial(evaluation.conditions, raw), large=large)


def hooks(configuration: Object) -> Sequence[Hook]:
    name = configuration["metadata"]["name"]
    return [
        Hook(name, index, raw, matching.matcher(raw), _conditions(raw))
        for index, raw in enumerate(configuration.get("webhooks") or ())
    ]


@dataclass(frozen=True)
class Parts:
    """The dependencies of the mutating and validating webhook plugins."""

    seams: Seams
    client: WebhookClient
    authorizer: Authorizer
    versions: Versions
    find_form: FindForm


class Caller:
    """Decides whether to call a webhook, calls it, and applies its failure policy."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts

    async def wanted(self, hook: Hook, review: Review) -> ConvertedWrite | None:
        """Return the write in the webhook's API version, or None if the webhook does not match."""
        versions = self._parts.versions
        form = await hook.matcher.match(review, versions)
        if form is None:
            return None
        shown = await versions.shown(review, form)
        conditions = await hook.conditions.get()
        if not conditions.named:
            return shown
        try:
            held = await conditions.hold(Evaluation(review, self._parts.authorizer, shown))
        except CelError as error:
            if hook.fails:
                raise status.forbidden(review.resource, review.name, str(error)) from error
            return None
        return shown if held else None

    async def wait(self, review: Review, answers: Awaitable[T]) -> T:
        """Await webhook responses, and add the elapsed time to the request's waiting time."""
        clock = self._parts.seams.clock
        began_s = clock.now()
        try:
            return await answers
        finally:
            review.waits_s.append(clock.now() - began_s)

    async def ask(
        self, hook: Hook, review: Review, shown: ConvertedWrite, mutating: bool
    ) -> AdmissionResponse:
        """Call a webhook and return its response. Raises ApiError if it denies or fails.

        A failure with failurePolicy Ignore counts as allowed.
        """
        if review.dry_run and hook.raw.get("sideEffects") not in SAFE:
            text = f'admission webhook "{hook.name}" does not support dry run'
            raise status.bad_request(text)
        try:
            answer = await self._call(hook, review, shown, mutating)
        except (WebhookError, InvalidResponse) as error:
            return self._failed(hook, review, str(error), mutating)
        for warning in answer.warnings:
            review.warn(warning)
        for key, value in answer.annotations.items():
            review.annotations[f"{hook.name}/{key}"] = str(value)
        if not answer.allowed:
            raise admission_review.refusal(hook.name, answer.status)
        return answer

    async def _call(
        self, hook: Hook, review: Review, shown: ConvertedWrite, mutating: bool
    ) -> AdmissionResponse:
        uid = str(uuid.UUID(int=self._parts.seams.randomness.getrandbits(128), version=4))
        body = admission_review.request(
            review, shown, uid, hook.raw.get("admissionReviewVersions") or ()
        )
        timeout_s = float(hook.raw.get("timeoutSeconds") or DEFAULT_TIMEOUT_S)
        try:
            answer = await self._parts.client.call(hook.raw["clientConfig"], body, timeout_s)
        except WebhookError as error:
            raise WebhookError(f"failed to call webhook: {error}") from error
        try:
            return admission_review.read(answer, body, may_patch=mutating)
        except InvalidResponse as error:
            text = f"received invalid webhook response: {error}"
            raise InvalidResponse(text) from error

    def _failed(self, hook: Hook, review: Review, why: str, mutating: bool) -> AdmissionResponse:
        if hook.fails:
            raise status.internal_error(f'failed calling webhook "{hook.name}": {why}')
        kind = MUTATING if mutating else VALIDATING
        place = f"round_{int(review.rounds.second)}_index_{hook.index}"
        review.annotations[f"failed-open.{kind}/{place}"] = hook.name
        return AdmissionResponse(allowed=True)


class ValidatingWebhooks:
    """Calls all matching webhooks concurrently, and reports the first denial in order."""

    def __init__(self, cache: ResourceCache, parts: Parts) -> None:
        self._registered = PreparedObjects(cache, hooks)
        self._caller = Caller(parts)

    async def __call__(self, review: Review) -> None:
        configurations = self._registered.all
        if not configurations or matching.exempt_from_webhooks(review.resource):
            return
        wanted = [
            (hook, shown)
            for found in configurations
            for hook in found
            if (shown := await self._caller.wanted(hook, review)) is not None
        ]
        if not wanted:
            return
        asked = [self._caller.ask(hook, review, shown, False) for hook, shown in wanted]
        outcomes = asyncio.gather(*asked, return_exceptions=True)
        for outcome in await self._caller.wait(review, outcomes):
            if isinstance(outcome, BaseException):
                raise outcome


class MutatingWebhooks:
    """Calls the matching webhooks in order, each with the result of the previous one."""

    def __init__(self, cache: ResourceCache, parts: Parts) -> None:
        self._registered = PreparedObjects(cache, hooks)
        self._caller, self._parts = Caller(parts), parts

    async def __call__(self, review: Review) -> None:
        configurations = self._registered.all
        if not configurations or matching.exempt_from_webhooks(review.resource):
            return
        invoked = reinvocation.begin(review, MUTATING)
        for found in configurations:
            for hook in found:
                await self._invoke(hook, review, invoked)
        invoked.end(review)

    async def _invoke(self, hook: Hook, review: Review, invoked: ReinvocationState) -> None:
        key = (hook.configuration, hook.index)
        if invoked.skips(review, key):
            return
        shown = await self._caller.wanted(hook, review)
        if shown is None:
            return
        asked = self._caller.ask(hook, review, shown, True)
        answer = await self._caller.wait(review, asked)
        changed = bool(answer.patch) and await self._change(hook, review, shown, answer.patch)
        self._note(hook, review, changed, answer.patch)
        needed = hook.raw.get("reinvocationPolicy") == "IfNeeded"
        invoked.note(review, key, changed=changed, if_needed=needed)

    async def _change(
        self, hook: Hook, review: Review, shown: ConvertedWrite, patch: list[Object]
    ) -> bool:
        """Apply a patch to the object, and return whether it changed."""
        if review.new is None:
            return False
        try:
            patched = json_patch.apply(shown.new, patch)
            if not isinstance(patched, dict):
                raise PatchError("the patched document is not an object")
            null_fields.remove(patched)
            new = await self._conformed(review, patched)
        except (PatchError, BadRequest, KeyError) as error:
            text = f'admission webhook "{hook.name}" returned a patch that cannot be applied'
            raise status.internal_error(f"{text}: {error}") from error
        changed = bool(new != review.new)
        if changed:
            review.new.clear()
            review.new.update(new)
        return changed

    async def _conformed(self, review: Review, patched: Object) -> Object:
        """Convert a patched object back to the request's version, prune it and apply defaults.

        Raises BadRequest if the object is invalid.
        """
        if review.subresource in CONVERTED and patched.get("apiVersion"):
            patched = await self._parts.versions.converted(patched, review.resource) or patched
            form = self._parts.find_form(review.resource)
            if form is not None:
                wrong = form.check_types(patched)
                if wrong:
                    raise BadRequest(wrong[0])
                form.prune(patched)
                form.default(patched)
        return patched

    def _note(self, hook: Hook, review: Review, changed: bool, patch: list[Object]) -> None:
        place = f"round_{int(review.rounds.second)}_index_{hook.index}"
        told = {"configuration": hook.configuration, "webhook": hook.name, "mutated": changed}
        review.annotations[f"{MUTATING}/{place}"] = json_codec.encode(told).decode()
        if patch:
            del told["mutated"]
            text = json_codec.encode(told | {"patch": patch, "patchType": "JSONPatch"}).decode()
            review.annotations[PATCH_ANNOTATIONS + place] = text
