"""Wire representation of the limits that all servers of a cluster must share."""

from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any, NamedTuple

from attrs import evolve, fields

from distinv._util.field_types import Number, Text
from distinv.config import (
    KEYS_KEPT_LEAST_US,
    KEYS_KEPT_NOT_SET,
    KEYS_MAX_BEFORE_PROTOCOL_3,
    NO_KEY_LIMIT,
    Limits,
    SharedLimits,
)
from distinv.errors import ConfigError
from distinv.wire.key_lifetime import key_lifetime_us
from distinv.wire.versions import Since


class Limit(NamedTuple):
    """The value of a shared limit. A list of a cluster's limits omits those with default values."""

    number: Number
    """Zero-based position of the field in `SharedLimits`."""
    value: Number


class LimitUse(NamedTuple):
    """The use of a shared limit that fills up, and then causes commands to be rejected."""

    name: Text
    """Name of the field in `SharedLimits`."""
    used: Number
    maximum: Number


_FIELDS = fields(SharedLimits)
_NUMBERS = {field.name: number for number, field in enumerate(_FIELDS)}
_DEFAULTS = SharedLimits()
_LOWER_ONLY = (
    "quantity_max",
    "sku_chars",
    "name_chars",
    "reference_chars",
    "note_chars",
    "reason_chars",
    "attributes_bytes",
    "scale_max",
    "batch_bytes",
    "key_chars",
    "reservation_ttl_us",
)
"""The limits that cannot exceed their defaults.

Clients and leaders check each command against the defaults, and followers rely on that check.
Options and older stores may contain a higher value, which acts like the default.
"""


@cache
def encode_limits(limits: SharedLimits, protocol: int = 2) -> tuple[Limit, ...]:
    """Return the limits that differ from the defaults; usually there are none.

    Before protocol 3, `keys_max` defaulted to one million, so for those protocols that value is
    omitted too. So are seven days for `keys_kept_us` before protocol 10. Beacons always use
    protocol 2 for their limits.
    """
    if protocol < Since.INDEXES and limits.keys_max == KEYS_MAX_BEFORE_PROTOCOL_3:
        limits = evolve(limits, keys_max=NO_KEY_LIMIT)
    if protocol < Since.LASTING_KEYS and limits.keys_kept_us == KEYS_KEPT_LEAST_US:
        limits = evolve(limits, keys_kept_us=KEYS_KEPT_NOT_SET)
    values = [getattr(limits, field.name) for field in _FIELDS]
    return tuple(
        [
            Limit(number, value)
            for number, (field, value) in enumerate(zip(_FIELDS, values, strict=True))
            if value != field.default
        ]
    )


def given_limits(limits: Limits) -> tuple[Limit, ...]:
    """Return the shared limits that the user has set, including those set to their defaults."""
    return tuple(
        Limit(number, getattr(limits, field.name))
        for number, field in enumerate(_FIELDS)
        if field.name in limits._given or getattr(limits, field.name) != field.default
    )


def named_limits(values: Mapping[str, Any]) -> tuple[Limit, ...]:
    """Validate and number the changes for a `LimitChange`, or raise ConfigError."""
    for name, value in values.items():
        if name not in _NUMBERS:
            raise ConfigError(f"{name!r:.40} is not a shared limit; `distinv limits` lists them")
        if type(value) not in (int, float) or not value >= 1:
            raise ConfigError(f"{name} must be at least 1, or inf for no limit, not {value!r:.40}")
    # A server of an earlier release would take this value literally, and diverge.
    if values.get("keys_kept_us") == KEYS_KEPT_NOT_SET:
        raise ConfigError("to keep keys until they are archived, set keys_kept_us to inf")
    changes = given_limits(Limits(**values))
    if problem := ineffective_limits(changes):
        raise ConfigError(problem)
    return changes


def ineffective_limits(limits: Sequence[Limit]) -> str:
    """Describe each limit that is higher than it can be. Empty if there is none."""
    problems = []
    for number, value in limits:
        name = _name(number)
        if name in _LOWER_ONLY and value > (default := getattr(_DEFAULTS, name)):
            problems.append(
                f"{name} cannot be raised above its default; use at most {default}, not {value}"
            )
    return ". ".join(problems)


def effective_limits(limits: SharedLimits, protocol: int) -> dict[str, int]:
    """Return the value that each shared limit has for a client's commands, by name."""
    values = {}
    for field in _FIELDS:
        value = getattr(limits, field.name)
        if field.name in _LOWER_ONLY:
            value = min(value, getattr(_DEFAULTS, field.name))
        values[field.name] = value
    values["keys_kept_us"] = key_lifetime_us(limits, protocol)
    return values


def changed(limits: Sequence[Limit], changes: Sequence[Limit]) -> tuple[Limit, ...]:
    """Return a cluster's limits after `changes`."""
    values = sorted((dict(limits) | dict(changes)).items())
    return tuple(Limit(n, value) for n, value in values if value != _FIELDS[n].default)


def are_known(limits: Sequence[Limit]) -> bool:
    """Return whether this release knows all of these limits. A later release may add more."""
    return all(limit.number < len(_FIELDS) for limit in limits)


def with_shared_limits(limits: Limits, shared: Sequence[Limit]) -> Limits:
    """Return `limits` with its shared limits replaced by `shared`.

    If that changes nothing, the same object is returned.
    """
    values: dict[str, Any] = {field.name: field.default for field in _FIELDS}
    values |= {_FIELDS[number].name: value for number, value in shared}
    values["sessions_max"] = max(1, values["sessions_max"])  # The log may contain any value.
    found = evolve(limits, **values)
    return limits if found == limits else found


def differences(
    ours: Sequence[Limit], theirs: Sequence[Limit], here: str = "here", there: str = "there"
) -> str:
    """Describe each limit that differs, with its name and both values. Empty if none differs."""
    one, other = dict(ours), dict(theirs)
    return ", ".join(
        [
            f"{_name(number)} is {_value(number, one)} {here} and {_value(number, other)} {there}"
            for number in sorted(one.keys() | other.keys())
            if one.get(number) != other.get(number)
        ]
    )


def _name(number: int) -> str:
    return str(_FIELDS[number].name) if number < len(_FIELDS) else f"limit {number}"


def _value(number: int, among: dict[int, int]) -> str:
    default = _FIELDS[number].default if number < len(_FIELDS) else "not set"
    value = among.get(number, default)
    return "not set" if value in (NO_KEY_LIMIT, KEYS_KEPT_NOT_SET) else str(value)
