"""`distinv limits` and the option `--limit NAME=VALUE`, which set fields of `config.Limits`."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from distinv.cli.connection import with_client
from distinv.cli.options import Commands, add_client
from distinv.cli.output import show_lines

if TYPE_CHECKING:
    from distinv.config import Config

_LARGEST = {"batch_commands": 4_095, "replay_window": 65_536, "journal_segment_bytes": 1 << 32}
"""Maximum values of the limits that cannot be set to `inf`.

`batch_commands` must fit in the 12 bits that a session id reserves for the offset in a batch.
`replay_window` determines the size of a bit mask, and `journal_segment_bytes` that of a file.
"""


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "limits",
        help="show or change the shared limits of a running cluster",
        description="Show the shared limits, or change some on every server without a restart. A "
        "change overrides the servers' own options from then on. "
        "See docs/reference/configuration.md.",
    )
    parser.add_argument(
        "changes",
        metavar="NAME=VALUE",
        type=_limit,
        nargs="*",
        default=[],
        help="a whole number, or inf",
    )
    parser.add_argument(
        "--yes", action="store_true", help="allow a change that forgets older idempotency keys"
    )
    add_client(parser)
    parser.set_defaults(run=_run)


def _run(options: argparse.Namespace) -> int:
    from distinv.config import NO_KEY_LIMIT

    changes = dict(options.changes)
    limits = with_client(options, lambda client: client.limits(confirmed=options.yes, **changes))
    shown = {name: "inf" if value >= NO_KEY_LIMIT else value for name, value in limits.items()}
    return show_lines(options, limits, *[f"{name}={shown[name]}" for name in changes or limits])


def add_limits(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--limit",
        metavar="NAME=VALUE",
        type=_limit,
        action="append",
        default=[],
        help="set a limit to a whole number or to inf, as in reservations_max=500000; can be "
        "repeated. An omitted shared limit keeps its stored value "
        "(see docs/reference/configuration.md)",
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
    if name not in (names := fields_dict(Limits).keys() - {"_given"}):
        near = get_close_matches(name.lower(), names, 1)
        hint = (
            f"did you mean {near[0]}?"
            if near
            else "see docs/reference/configuration.md for the names"
        )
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
