"""The option `--limit NAME=VALUE`, which sets a field of `config.Limits`."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from distinv.config import Config

_LARGEST = {"batch_commands": 4_095, "replay_window": 65_536, "journal_segment_bytes": 1 << 32}
"""Maximum values of the limits that cannot be set to `inf`.

`batch_commands` must fit in the 12 bits that a session id reserves for the offset in a batch.
`replay_window` determines the size of a bit mask, and `journal_segment_bytes` that of a file.
"""


def add_limits(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--limit",
        metavar="NAME=VALUE",
        type=_limit,
        action="append",
        default=[],
        help="set a limit to a whole number or to inf, as in reservations_max=500000; can be "
        "repeated. Shared limits must be the same on all servers (see docs/configuration.md)",
    )


def with_limits(config: Config, options: argparse.Namespace) -> Config:
    """Return `config` with the `--limit` options applied. The last value for a name counts."""
    from attrs import evolve

    return evolve(config, limits=evolve(config.limits, **dict(options.limit)))


def _limit(text: str) -> tuple[str, int]:
    from difflib import get_close_matches

    from attrs import fields_dict

    from distinv._util.field_types import NUMBER_MAX
    from distinv.config import Limits

    name, _, written = text.partition("=")
    if name not in (names := fields_dict(Limits)):
        near = get_close_matches(name.lower(), names, 1)
        hint = f"did you mean {near[0]}?" if near else "see docs/configuration.md for the names"
        raise argparse.ArgumentTypeError(f"there is no limit {name!r}; {hint}")
    try:
        value = NUMBER_MAX if written == "inf" else min(int(written), NUMBER_MAX)
    except ValueError:
        value = 0
    # Zero is rejected because it is easily mistaken for "no limit", and would do the opposite.
    if not 1 <= value <= _LARGEST.get(name, NUMBER_MAX):
        allowed = f"to {_LARGEST[name]}" if name in _LARGEST else "upward, or inf for no limit"
        raise argparse.ArgumentTypeError(
            f"expected {name}=VALUE with a whole number from 1 {allowed}, not {text!r}"
        )
    return name, value
