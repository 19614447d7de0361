"""The tables of the configuration reference."""

from collections.abc import Iterable
from typing import Any

import attrs

from distinv import config
from reference.markdown import table
from reference.source import in_class

_DAY_US = 86_400_000_000
_UNITS_US = (
    (_DAY_US, "days"),
    (3_600_000_000, "h"),
    (1_000_000, "s"),
    (1_000, "ms"),
    (1, "µs"),
)
_UNITS_BYTES = ((1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes"))


def settings_table(class_name: str) -> str:
    """Return the settings of a class in `distinv.config`. Each one must have a docstring."""
    kind = getattr(config, class_name)
    fields = attrs.fields_dict(kind)
    rows = []
    for name, (_, docstring) in in_class(kind).items():
        if name in fields and not name.startswith("_"):
            if not docstring:
                raise ValueError(f"{class_name}.{name} needs a docstring")
            rows.append((f"`{name}`", _shown(name, fields[name].default), docstring))
    return table(("Setting", "Default", "Description"), rows)


def _shown(name: str, value: Any) -> str:
    if value in (config.NO_KEY_LIMIT, config.KEYS_KEPT_NOT_SET):
        return "no limit"
    if name.endswith("_us"):
        return _in_units(value, _UNITS_US)
    if name.endswith("_bytes"):
        return _in_units(value, _UNITS_BYTES)
    if isinstance(value, int) and not isinstance(value, bool):
        if "port" in name:
            return str(value)
        return "2⁶³ − 1" if value == 2**63 - 1 else f"{value:,}"
    if attrs.has(type(value)):
        return f"`{type(value).__name__}()`"
    return f"`{value!r}`"


def _in_units(value: int, units: Iterable[tuple[int, str]]) -> str:
    for size, unit in units:
        if value % size == 0 and value > (size if size == _DAY_US else 0):
            return f"{value // size:,} {unit}"
    return str(value)
