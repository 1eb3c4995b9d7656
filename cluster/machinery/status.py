"""API errors: exceptions that hold the `Status` object which the client receives."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from cluster.machinery import limits
from cluster.machinery.resources import Resource

Status = dict[str, Any]
Named = Resource | str
"""A Resource, or its group resource as text ("deployments.apps")."""


@dataclass(frozen=True, slots=True)
class Cause:
    """The reason why a field was rejected, with the wording of upstream's field.Error."""

    reason: str
    message: str
    field: str

    def __str__(self) -> str:
        return f"{self.field}: {self.message}"


class ApiError(Exception):
    """An error response. `status` is the object that the client receives."""

    def __init__(self, status: Status) -> None:
        super().__init__(status.get("message", ""))
        self.status = status

    def __reduce__(self) -> tuple[type[ApiError], tuple[Status]]:
        """Survive pickling, as when a Ray task raises the error."""
        return ApiError, (self.status,)

    @property
    def code(self) -> int:
        """The HTTP status code."""
        return int(self.status.get("code") or 500)

    @property
    def reason(self) -> str:
        """The machine-readable reason ("NotFound"), or ""."""
        return str(self.status.get("reason") or "")

    def has_cause(self, reason: str) -> bool:
        """Return whether the status has a cause with this machine-readable reason."""
        causes = (self.status.get("details") or {}).get("causes") or ()
        return any(cause.get("reason") == reason for cause in causes)

    @property
    def message(self) -> str:
        """The human-readable message."""
        return str(self.status.get("message") or "")


class ResourceVersionTooLarge(ApiError):
    """The cache has not reached the requested resource version yet (HTTP 504)."""


def failure(code: int, reason: str, message: str, details: Status | None = None) -> ApiError:
    """Build an error with any code and reason. Long texts and lists of causes are shortened."""
    message = limits.shortened(message, limits.MAX_MESSAGE_CHARS)
    status: Status = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure"}
    status |= {"message": message, "reason": reason} if reason else {"message": message}
    if details:
        status["details"] = {k: _bounded(v) for k, v in details.items() if v not in ("", None, [])}
    return ApiError(status | {"code": code})


def _bounded(detail: Any) -> Any:
    if isinstance(detail, list):
        return [_bounded(cause) for cause in detail[: limits.MAX_CAUSES]]
    if isinstance(detail, dict):
        return {key: _bounded(value) for key, value in detail.items()}
    return limits.shortened(detail, limits.MAX_CAUSE_CHARS) if isinstance(detail, str) else detail


def success(details: Status | None = None) -> Status:
    """Return the Status for a completed deletion."""
    status: Status = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}
    return status | {"details": details} if details else status


def _text(resource: Named) -> str:
    return resource.group_resource if isinstance(resource, Resource) else resource


def _details(resource: Named, name: str, **more: Any) -> Status:
    plural, _, group = _text(resource).partition(".")
    return {"name": name, "group": group, "kind": plural, **more}


def _with_details(code: int, reason: str, text: str, resource: Named, name: str) -> ApiError:
    message = f'{_text(resource)} "{name}" {text}'
    return failure(code, reason, message, _details(resource, name))


def not_found(resource: Named, name: str) -> ApiError:
    """Build a 404 error for an object that does not exist."""
    return _with_details(404, "NotFound", "not found", resource, name)


def already_exists(resource: Named, name: str, *, is_terminating: bool = False) -> ApiError:
    """Build a 409 error for an object whose name is already in use."""
    prefix = "object is being deleted: " if is_terminating else ""
    message = f'{prefix}{_text(resource)} "{name}" already exists'
    return failure(409, "AlreadyExists", message, _details(resource, name))


STALE = (
    "the object has been modified; please apply your changes to the latest version and try again"
)


def conflict(resource: Named, name: str, text: str = STALE) -> ApiError:
    """Build a 409 Conflict error. The default message reports a stale resourceVersion."""
    message = f'Operation cannot be fulfilled on {_text(resource)} "{name}": {text}'
    return failure(409, "Conflict", message, _details(resource, name))


def causes_of(causes: Iterable[Cause]) -> list[Status]:
    """Format causes for `details.causes`."""
    return [{"reason": c.reason, "message": c.message, "field": c.field} for c in causes]


def invalid(kind: str, name: str, causes: Sequence[Cause]) -> ApiError:
    """Build a 422 error with one cause per invalid field.

    `kind` is the group kind, such as "Deployment.apps" or "Pod".
    """
    plain, _, group = kind.partition(".")
    causes, omitted = causes[: limits.MAX_CAUSES], len(causes) - limits.MAX_CAUSES
    texts = list(dict.fromkeys(str(cause) for cause in causes))
    if omitted > 0:
        texts.append(f"and {omitted} more errors")
    text = texts[0] if len(texts) == 1 else f"[{', '.join(texts)}]"
    message = f'{kind} "{name}" is invalid' + (f": {text}" if texts else "")
    details = {"name": name, "group": group, "kind": plain, "causes": causes_of(causes)}
    return failure(422, "Invalid", message, details)


def bad_request(message: str) -> ApiError:
    """Build a 400 error for a malformed request."""
    return failure(400, "BadRequest", message)


def unauthorized(message: str = "Unauthorized") -> ApiError:
    """Build a 401 error for a client that is not authenticated."""
    return failure(401, "Unauthorized", message)


def forbidden(resource: Named, name: str, text: str) -> ApiError:
    """Build a 403 error with a message such as `pods "x" is forbidden: ...`."""
    subject = f'{_text(resource)} "{name}"' if name else _text(resource)
    details = _details(resource, name)
    return failure(403, "Forbidden", f"{subject} is forbidden: {text}", details)


def path_not_found(
    message: str = "the server could not find the requested resource",
) -> ApiError:
    """Build a 404 error for a path that the server does not serve."""
    return failure(404, "NotFound", message, {})


def method_not_allowed(resource: Named, action: str) -> ApiError:
    """Build a 405 error for a verb that the resource does not support."""
    message = f"{action} is not supported on resources of kind {_text(resource)!r}"
    message = message.replace("'", '"')
    return failure(405, "MethodNotAllowed", message, _details(resource, ""))


def not_acceptable(accepted: Sequence[str]) -> ApiError:
    """Build a 406 error for a request that accepts none of the available media types."""
    listed = ", ".join(accepted)
    message = f"only the following media types are accepted: {listed}"
    return failure(406, "NotAcceptable", message)


def unsupported_media_type(accepted: Sequence[str]) -> ApiError:
    """Build a 415 error for a request body in an unsupported media type."""
    message = (
        "the body of the request was in an unknown format - accepted media types include: "
        + ", ".join(accepted)
    )
    return failure(415, "UnsupportedMediaType", message)


def gone(message: str) -> ApiError:
    """Build a 410 Expired error for a resourceVersion or continue token that is too old."""
    return failure(410, "Expired", message)


def request_entity_too_large(message: str) -> ApiError:
    """Build a 413 error for a request body that exceeds the size limit."""
    return failure(413, "RequestEntityTooLarge", f"Request entity too large: {message}")


def too_many_requests(message: str, retry_after_s: int = 1) -> ApiError:
    """Build a 429 error that asks the client to retry after `retry_after_s` seconds."""
    details = {"retryAfterSeconds": retry_after_s}
    return failure(429, "TooManyRequests", message, details)


def internal_error(message: str) -> ApiError:
    """Build a 500 error for an internal server failure."""
    details = {"causes": [{"message": message}]}
    return failure(500, "InternalError", f"Internal error occurred: {message}", details)


def service_unavailable(message: str) -> ApiError:
    """Build a 503 error for a temporarily unavailable server."""
    return failure(503, "ServiceUnavailable", message)


def timeout(message: str) -> ApiError:
    """Build a 504 timeout error.

    The request may or may not have taken effect, so clients must not retry it blindly.
    """
    return failure(504, "Timeout", f"Timeout: {message}")


def resource_version_too_large(wanted: int, current: int) -> ResourceVersionTooLarge:
    """Build a 504 error for a resourceVersion that is newer than the server's.

    It includes the ResourceVersionTooLarge cause, which client-go checks for.
    """
    message = f"Too large resource version: {wanted}, current: {current}"
    cause = {"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}
    details = {"causes": [cause], "retryAfterSeconds": 1}
    error = failure(504, "Timeout", f"Timeout: {message}", details)
    return ResourceVersionTooLarge(error.status)
