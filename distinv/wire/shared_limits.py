"""The limits that all servers of a cluster must share, as servers tell them to one another."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import Any, NamedTuple

from attrs import evolve, fields

from distinv._util.field_types import Number
from distinv.config import Limits, SharedLimits


class Limit(NamedTuple):
    """One that is not what it is by default."""

    number: Number
    """Its place in `SharedLimits`, from 0 on."""
    value: Number


TOLD_SINCE = 2
"""The protocol since which servers tell theirs: those of an earlier release may be any."""
_FIELDS = fields(SharedLimits)


@cache
def told(limits: SharedLimits) -> tuple[Limit, ...]:
    """All that differ from the defaults: most often none."""
    values = [getattr(limits, field.name) for field in _FIELDS]
    return tuple(
        [
            Limit(number, value)
            for number, (field, value) in enumerate(zip(_FIELDS, values, strict=True))
            if value != field.default
        ]
    )


def are_known(limits: Sequence[Limit]) -> bool:
    """Who runs a later release may have some that this one does not know."""
    return all(limit.number < len(_FIELDS) for limit in limits)


def agreed(limits: Limits, shared: Sequence[Limit]) -> Limits:
    """A server's limits with these in place of its own shared ones: the same object if they are."""
    values: dict[str, Any] = {field.name: field.default for field in _FIELDS}
    values |= {_FIELDS[number].name: value for number, value in shared}
    values["sessions_max"] = max(1, values["sessions_max"])  # whatever the log holds is applied
    found = evolve(limits, **values)
    return limits if found == limits else found


def differences(
    ours: Sequence[Limit], theirs: Sequence[Limit], here: str = "here", there: str = "there"
) -> str:
    """Which are not the same, by name and both values, in words. Empty: there are none."""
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
    return str(among.get(number, default))
