"""Wire representation of the limits that all servers of a cluster must share."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import Any, NamedTuple

from attrs import evolve, fields

from distinv._util.field_types import Number, Text
from distinv.config import KEYS_MAX_BEFORE_PROTOCOL_3, NO_KEY_LIMIT, Limits, SharedLimits
from distinv.wire.versions import Since


class Limit(NamedTuple):
    """A shared limit whose value differs from the default."""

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


@cache
def encode_limits(limits: SharedLimits, protocol: int = 2) -> tuple[Limit, ...]:
    """Return the limits that differ from the defaults; usually there are none.

    Before protocol 3, `keys_max` defaulted to one million, so for those protocols that value is
    omitted too. Beacons always use protocol 2 for their limits.
    """
    if protocol < Since.INDEXES and limits.keys_max == KEYS_MAX_BEFORE_PROTOCOL_3:
        limits = evolve(limits, keys_max=NO_KEY_LIMIT)
    values = [getattr(limits, field.name) for field in _FIELDS]
    return tuple(
        [
            Limit(number, value)
            for number, (field, value) in enumerate(zip(_FIELDS, values, strict=True))
            if value != field.default
        ]
    )


def limits_to_log(limits: Limits, protocol: int, logged: Sequence[Limit]) -> tuple[Limit, ...]:
    """Return the limits that a server proposes, given those that the log has now.

    Beacons cannot tell an explicit limit of a million keys from the default, so servers with either
    setting work together. The explicit limit wins, or they would keep overruling each other.
    """
    if limits.keys_max == NO_KEY_LIMIT:
        present = with_shared_limits(limits, logged).keys_max
        if present == KEYS_MAX_BEFORE_PROTOCOL_3:
            limits = evolve(limits, keys_max=present)
    return encode_limits(limits, protocol)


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
    return "not set" if value == NO_KEY_LIMIT else str(value)
