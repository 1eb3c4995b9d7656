"""Parses and formats resource quantities, such as "100m", "1.5Gi" and "1e3".

A parsed quantity is an integer number of nano units. As in Kubernetes, finer precision is rounded
up.
"""

from __future__ import annotations

import re
from functools import lru_cache

NANO = 10**9
_FORM = re.compile(r"([+-]?)(?:([0-9]+)(?:\.([0-9]*))?|\.([0-9]+))([A-Za-z]*|[eE][+-]?[0-9]+)")
_BINARY = {"Ki": 1, "Mi": 2, "Gi": 3, "Ti": 4, "Pi": 5, "Ei": 6}
_BINARY_MAX = (2**63 - 1) * NANO
_DECIMAL = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_SUFFIX = {power: suffix for suffix, power in _DECIMAL.items()}
MAX_LENGTH = 128
MAX_EXPONENT = 64
"""Larger values are unrealistic, and would make the arithmetic unbounded."""


class QuantityError(ValueError):
    """The text is not a valid quantity. The message is the same as upstream's."""


FORMAT_WRONG = (
    "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
)
SUFFIX_WRONG = "unable to parse quantity's suffix"


def _scale(suffix: str) -> tuple[int, int]:
    """Return the multiplier of a suffix as (numerator, denominator)."""
    if suffix in _BINARY:
        return int(1024 ** _BINARY[suffix]), 1
    power: int | None = _DECIMAL.get(suffix)
    if power is None:
        if len(suffix) < 2 or not suffix[1:].lstrip("+-").isdigit():
            raise QuantityError(SUFFIX_WRONG)
        power = int(suffix[1:])
        if abs(power) > MAX_EXPONENT:
            raise QuantityError(FORMAT_WRONG)
    return (int(10**power), 1) if power >= 0 else (1, int(10**-power))


@lru_cache(maxsize=4096)
def _parse(text: str) -> int:
    match = _FORM.fullmatch(text) if len(text) <= MAX_LENGTH else None
    if match is None:
        raise QuantityError(FORMAT_WRONG)
    sign, whole, fraction, bare, suffix = match.groups()
    decimals = fraction or bare or ""
    numerator, denominator = _scale(suffix)
    amount = int((whole or "0") + decimals) * numerator * NANO
    nano: int = -(-amount // (denominator * 10 ** len(decimals)))
    if suffix in _BINARY:
        nano = min(nano, _BINARY_MAX)
    return -nano if sign == "-" else nano


def parse(text: str | int | float) -> int:
    """Parse a quantity or a JSON number into nano units. Raises QuantityError."""
    return _parse(text if isinstance(text, str) else str(text))


def written_scale(text: str) -> int | None:
    """Return the power of ten of a valid quantity's last digit, as Kubernetes records it.

    Returns None if Kubernetes stores the quantity with arbitrary precision instead of in 64 bits.
    """
    match = _FORM.fullmatch(text)
    assert match is not None
    _, whole, fraction, bare, suffix = match.groups()
    digits, decimals = len((whole or "").lstrip("0") or "0"), len(fraction or bare or "")
    if suffix in _BINARY:
        return None if decimals or digits + 3 * _BINARY[suffix] > 14 else 0
    scale = (_DECIMAL[suffix] if suffix in _DECIMAL else int(suffix[1:])) - decimals
    return scale if digits + decimals <= 18 and scale >= -9 else None


def milli(text: str | int | float) -> int:
    """Return a quantity in thousandths, rounded up, such as CPU in millicores."""
    return _ceil(parse(text), 10**6)


def value(text: str | int | float) -> int:
    """Return a quantity in whole units, rounded up, such as memory in bytes."""
    return _ceil(parse(text), NANO)


def _ceil(nano: int, unit: int) -> int:
    """Convert nano units to a larger unit, rounding away from zero as upstream does."""
    return -(-nano // unit) if nano >= 0 else nano // unit


@lru_cache(maxsize=4096)
def canonical(text: str | int | float) -> str:
    """Return a quantity's canonical form: "0.5" becomes "500m", and "1024Ki" becomes "1Mi".

    Unlike Go, which leaves "1.500" unchanged, this function returns "1500m".
    """
    raw = text if isinstance(text, str) else str(text)
    suffix = raw.lstrip("+-0123456789.")
    nano = parse(raw)
    if suffix in _BINARY:
        return format(nano, binary=True)
    if suffix[:1] in ("e", "E") and len(suffix) > 1:
        return _exponent(nano)
    return format(nano)


def _trimmed(nano: int) -> tuple[int, int]:
    """Split an amount into a mantissa and the largest possible power of ten divisible by three."""
    power = -9
    while nano and nano % 1000 == 0 and power < 18:
        nano, power = nano // 1000, power + 3
    return nano, power


def _exponent(nano: int) -> str:
    mantissa, power = _trimmed(nano)
    return f"{mantissa}e{power}" if power and mantissa else str(mantissa)


def format(nano: int, binary: bool = False) -> str:
    """Format an amount with the largest suffix that leaves an integer.

    With `binary`, a binary suffix such as Mi is used if it represents the amount exactly.
    """
    if nano == 0:
        return "0"
    if not binary or nano % (1024 * NANO):
        mantissa, power = _trimmed(nano)
        return f"{mantissa}{_SUFFIX[power]}"
    units, steps = nano // NANO, 0
    while units % 1024 == 0 and steps < 6:
        units, steps = units // 1024, steps + 1
    return f"{units}{dict(zip(range(7), ['', *_BINARY], strict=True))[steps]}"
