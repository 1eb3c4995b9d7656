"""Parses the selector, resource version and limit parameters of read requests."""

from __future__ import annotations

import re

from cluster.apiserver.context import Call
from cluster.machinery import keys, selectors, status
from cluster.machinery.errors import BadRequest
from cluster.machinery.strategy import ALWAYS_SELECTABLE
from cluster.machinery.warnings import leniency
from cluster.storage.listing import EXACT, NOT_OLDER, ListOptions, decode_continuation
from cluster.storage.selection import Selection

_NUMBER = re.compile(r"[+-]?[0-9]{1,100}")
_SECONDS = re.compile(r"\+?[0-9]{1,19}(\.[0-9]*)?")
_VERSION = re.compile(r"[0-9]{1,19}")
INITIAL_EVENTS = "sendInitialEvents"


def selection(call: Call) -> Selection:
    """Build the selection from the path and the selectors."""
    try:
        labels = selectors.parse_labels(call.request.parameter("labelSelector"))
        fields = selectors.parse_fields(call.request.parameter("fieldSelector"))
    except BadRequest as error:
        raise status.bad_request(str(error)) from error
    known = (*ALWAYS_SELECTABLE, *call.registry.strategy.selectable)
    for requirement in fields.requirements:
        if requirement.path not in known:
            raise status.bad_request(f"field label not supported: {requirement.path}")
    if call.target.name:  # The legacy way to watch one object: GET .../watch/pods/NAME
        one = selectors.FieldRequirement("metadata.name", True, call.target.name)
        fields = selectors.FieldSelector((*fields.requirements, one))
    return Selection(
        keys.prefix(call.resource, call.namespace),
        None if labels.empty else labels,
        None if fields.empty else fields,
    )


def list_options(call: Call) -> ListOptions:
    """Parse a list's options, and validate them like upstream's ValidateListOptions."""
    request = call.request
    version = request.parameter("resourceVersion")
    match = request.parameter("resourceVersionMatch")
    token = request.parameter("continue")
    warn_about_numbers(call)
    if match:
        _check_match(match, version, token)
    if token and version not in ("", "0"):
        decode_continuation(token)
        raise status.bad_request("specifying resource version is not allowed when using continue")
    check_version(version)
    if not match and version not in ("", "0") and limit(call):
        match = EXACT  # This form is older than resourceVersionMatch.
    if request.parameter(INITIAL_EVENTS):
        refuse(INITIAL_EVENTS, f"{INITIAL_EVENTS} is forbidden for list")
    return ListOptions(selection(call), version, match, limit(call), token)


def _check_match(match: str, version: str, token: str) -> None:
    field = "resourceVersionMatch"
    if not version:
        refuse(field, f"{field} is forbidden unless resourceVersion is provided")
    if token:
        refuse(field, f"{field} is forbidden when continue is provided")
    if match not in (EXACT, NOT_OLDER):
        supported = f'supported values: "{EXACT}", "{NOT_OLDER}", ""'
        _invalid("FieldValueNotSupported", f'Unsupported value: "{match}": {supported}', field)
    if match == EXACT and version == "0":
        refuse(field, f'{field} "exact" is forbidden for resourceVersion "0"')


def refuse(field: str, text: str) -> None:
    """Raise a 422 for a query parameter that is not allowed in this request."""
    _invalid("FieldValueForbidden", f"Forbidden: {text}", field)


def _invalid(reason: str, message: str, field: str) -> None:
    raise status.invalid("ListOptions.meta.k8s.io", "", [status.Cause(reason, message, field)])


def check_version(text: str) -> None:
    """Raise a 400 unless a resource version is empty or a number."""
    if text and not (_VERSION.fullmatch(text) and int(text) < 2**63):
        message = f'Invalid value: "{text}": invalid resource version'
        raise status.bad_request(f"resourceVersion: {message}")


def warn_about_numbers(call: Call) -> None:
    """Warn about the malformed numbers of a list or a watch that raykube ignores."""
    for name in ("limit", "timeoutSeconds"):
        if name in call.request.query and not _NUMBER.fullmatch(call.request.parameter(name)):
            call.request.warnings.append(leniency.warning(name, "a value that is not an integer"))


def timeout_s(call: Call) -> float:
    """Return a watch's timeoutSeconds, or 0 for the default."""
    text = call.request.parameter("timeoutSeconds")
    return float(text) if _SECONDS.fullmatch(text) else 0


def limit(call: Call) -> int:
    """Return the page size, or 0 for no limit."""
    return max(integer(call.request.parameter("limit") or "0"), 0)


def integer(text: str) -> int:
    """Parse an int64 like Go, with Go's error message in a 400."""
    if not _NUMBER.fullmatch(text):
        raise status.bad_request(f'strconv.ParseInt: parsing "{text}": invalid syntax')
    if not -(2**63) <= int(text) < 2**63:
        raise status.bad_request(f'strconv.ParseInt: parsing "{text}": value out of range')
    return int(text)
