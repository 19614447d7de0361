"""Checks of the settings that programs pass to constructors and methods.

Settings often come from environment variables, so a flag or a number may arrive as text. Each check
returns the value in its proper type, or raises an error that names the setting. Methods pass
`InvalidRequest` as that `error`.
"""

import math
import os
from collections.abc import Iterable
from contextlib import suppress
from operator import index
from typing import Any, TypeAlias

import attrs

from distinv._util.disk.paths import expand_home
from distinv.errors import ConfigError, DistinvError

_Error: TypeAlias = type[DistinvError]

_YES = frozenset({"1", "true", "t", "yes", "y", "on", "enable", "enabled"})
_NO = frozenset({"", "0", "false", "f", "no", "n", "off", "disable", "disabled", "none", "null"})


def checked_flag(name: str, value: object, error: _Error = ConfigError) -> bool:
    """Return a flag as a bool. Text counts by its meaning, and other values by their truth."""
    word = _word_in(value)
    if word is None:
        return bool(value)
    if word in _YES:
        return True
    if word in _NO:
        return False
    raise error(f"{name} must be True or False, not {value!r:.60}")


def checked_safeguard(name: str, value: object, error: _Error = ConfigError) -> bool:
    """Return a flag that turns a protection on, such as `dry_run`.

    Text such as "false" is refused. Python takes it as true, so a program that passes it may rely
    on the protection without knowing.
    """
    if value and _word_in(value) in _NO:
        raise error(f"{name} cannot be turned off by the text {value!r:.60}; pass True or False")
    return bool(value)


def _word_in(value: object) -> str | None:
    """Return text in lower case and without surrounding space, or None for any other value."""
    if isinstance(value, bytes | bytearray):
        value = value.decode(errors="replace")
    if isinstance(value, str):
        return value.strip().lower()
    return None


def checked_number(name: str, value: Any) -> float:
    """Return a number, as an int if it is whole."""
    with suppress(TypeError):
        return index(value)
    try:
        number = float(value)
    except TypeError, ValueError:
        number = math.nan
    if math.isnan(number):
        raise ConfigError(f"{name} must be a number, not {value!r:.60}")
    return int(number) if number.is_integer() else number


def checked_integer(name: str, value: object, least: int, most: int) -> int:
    number = checked_number(name, value)
    if not isinstance(number, int):
        raise ConfigError(f"{name} must be a whole number, not {value!r:.60}")
    if not least <= number <= most:
        raise ConfigError(f"{name} must be between {least} and {most}, got {number}")
    return number


def checked_port(name: str, value: object) -> int:
    return checked_integer(name, value, 0, 65_535)


def checked_path(name: str, value: str | os.PathLike[str], error: _Error = ConfigError) -> str:
    """Return a path as text, with `~` expanded."""
    try:
        path = os.fsdecode(value)
    except TypeError:
        raise error(f"{name} must be a str or a Path, not {value!r:.60}") from None
    if "\0" in path:
        raise error(f"{name} cannot contain a null character")
    return expand_home(path)


def checked_list[T](name: str, values: Iterable[T] | None) -> list[T]:
    """Return the items of any iterable except text. None and empty text have no items."""
    if values is None:
        return []
    if isinstance(values, str | bytes) and values:
        raise ConfigError(f"{name} must be a list, not text; use [{values!r:.60}]")
    try:
        items = iter(values)
    except TypeError:
        raise ConfigError(f"{name} must be a list, not {values!r:.60}") from None
    return list(items)


def checked_texts(name: str, values: Iterable[str] | None) -> list[str]:
    texts = checked_list(name, values)
    for text in texts:
        check_type(f"each of {name}", text, str, "text")
    return texts


def check_type(name: str, value: object, kind: Any, expected: str) -> None:
    """Raise ConfigError unless `value` is a `kind`. The value is not shown, as it may be secret."""
    if not isinstance(value, kind):
        raise ConfigError(f"{name} must be {expected}, not {type(value).__name__}")


def check_fields(settings: Any) -> None:
    """Check and convert each field of a frozen attrs object, by the type of its default."""
    kind = type(settings)
    for field in attrs.fields(kind):
        value = getattr(settings, field.name)
        if value is not field.default:
            checked = _checked_like(field.default, f"{kind.__name__}.{field.name}", value)
            object.__setattr__(settings, field.name, checked)


def _checked_like(default: object, name: str, value: object) -> object:
    kind = type(default)
    if kind is bool:
        return checked_flag(name, value)
    if kind is int and name.endswith((".port", "_port")):
        return checked_port(name, value)
    if kind is int:
        return checked_number(name, value)
    if default == "" and not value:
        return ""
    if value is None and attrs.has(kind):
        return default
    if kind is str or attrs.has(kind):
        check_type(name, value, kind, f"a {kind.__name__}")
    return value
