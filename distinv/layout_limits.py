"""Limit the size and nesting of a layout, because tomllib needs quadratic memory for a deep key."""

import re
from collections.abc import Mapping

from distinv._util.messages import Message
from distinv.errors import InvalidRequest

SIZE_MAX = 8 << 20
"""A file's headings can take 1 MiB, and a saved layout lists each of them several times."""
PARTS_MAX = 50_000
DEPTH_MAX = 8

# The closing quotes are optional, so that an unfinished string is scanned only once.
_PART = re.compile(
    r"""
      "{3} (?: "{0,2} (?: [^"\\]+ | \\. ) )*+ "{0,5}
    | '{3} .*? (?: '{3,5} | \Z )
    | " (?: [^"\\\n]+ | \\. )*+ "?
    | ' [^'\n]* '?
    | \# [^\n]*
    | [][{}.,\n]
    """,
    re.VERBOSE | re.DOTALL,
)
"""Matches a string, a comment, or a character that structures TOML or JSON."""


def check_limits(*, size: int = 0, parts: int = 0, depth: int = 0) -> None:
    """Raise InvalidRequest if one of these measures of a layout exceeds its limit."""
    if size > SIZE_MAX or parts > PARTS_MAX:
        raise InvalidRequest(
            Message(
                "the layout is too large: the limit is {size} MiB, and {parts:,} values and "
                "delimiters",
                size=SIZE_MAX >> 20,
                parts=PARTS_MAX,
            )
        )
    if depth > DEPTH_MAX:
        raise InvalidRequest(
            Message("the layout is nested too deeply: the limit is {limit} levels", limit=DEPTH_MAX)
        )


def check_text(text: str) -> None:
    """Check TOML or JSON before it is parsed. Raises InvalidRequest."""
    check_limits(size=len(text))
    open_brackets = 0
    key_depth = 1
    for parts, found in enumerate(_PART.finditer(text), 1):
        part = found[0]
        if part in ("[", "{"):
            open_brackets += 1
        elif part in ("]", "}"):
            open_brackets -= 1
        elif part == ".":
            key_depth += 1
        elif part in (",", "\n"):
            key_depth = 1
        check_limits(parts=parts, depth=max(open_brackets, key_depth))


def check_settings(settings: object) -> None:
    """Check a layout that the caller has parsed or built. Raises InvalidRequest."""
    pending = [(settings, 1)]
    parts = 0
    while pending:
        value, depth = pending.pop()
        if isinstance(value, Mapping | list | tuple):
            parts += len(value)
            check_limits(parts=parts, depth=depth)
            members = value.values() if isinstance(value, Mapping) else value
            pending += [(member, depth + 1) for member in members]
