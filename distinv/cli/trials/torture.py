"""`distinv torture`: inject faults into real servers, and check every response."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from distinv._util import platforms
from distinv.cli.options import (
    Commands,
    add_backend,
    add_json,
    any_path,
    checked_type,
    count,
    positive,
    probability,
    row_count,
    run_on,
    whole,
)
from distinv.cli.output import print_json, say
from distinv.cli.problems import DONE, REJECTED
from distinv.cli.trials.tracebacks import tracebacks_on_error
from distinv.errors import ConfigError

if TYPE_CHECKING:
    from distinv.testing.torture.campaign import Settings

_LINE_CHARS = 100


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "torture",
        help="test real servers with injected faults",
        description="Start real servers and clients, inject faults (kills, pauses, network "
        "partitions, full disks), and check every response. With --check, verify a "
        "previously recorded history instead.",
    )
    parser.add_argument(
        "--duration", metavar="SECONDS", type=positive, default=60.0, help="length of the run"
    )
    parser.add_argument(
        "--leader-kills",
        metavar="N",
        type=row_count,
        default=0,
        help="continue until the leader has been killed this many times",
    )
    parser.add_argument(
        "--servers", metavar="N", type=_servers, default=5, help="number of servers"
    )
    parser.add_argument("--clients", metavar="N", type=count, default=3, help="number of clients")
    parser.add_argument(
        "--callers",
        metavar="N",
        type=count,
        default=4,
        help="number of concurrent callers per client",
    )
    parser.add_argument(
        "--think",
        metavar="MS",
        type=row_count,
        default=30,
        help="maximum pause between calls, in milliseconds",
    )
    parser.add_argument(
        "--election", metavar="NAME", default="bully", help="election plugin, such as bully or ring"
    )
    parser.add_argument(
        "--multicast",
        metavar="NAME",
        default="fanout",
        help="multicast plugin, such as fanout or group",
    )
    parser.add_argument(
        "--transport",
        metavar="NAME[:ARGUMENT]",
        help="transport of the servers and clients, such as udp or tcp (default: the servers "
        "listen on both, and all traffic uses UDP)",
    )
    parser.add_argument(
        "--client-transport",
        metavar="NAME[:ARGUMENT]",
        help="transport of the clients under test (default: that of --transport)",
    )
    add_backend(parser)
    parser.add_argument(
        "--loss",
        metavar="P",
        type=probability,
        default=0.0,
        help="probability of dropping each datagram throughout the run",
    )
    parser.add_argument(
        "--key", action="store_true", help="encrypt all traffic with a newly generated key"
    )
    parser.add_argument(
        "--seed",
        metavar="N",
        type=whole,
        help="random seed; the same seed gives the same faults, but timing still varies "
        "(default: random)",
    )
    parser.add_argument(
        "--faults",
        metavar="KIND,…",
        help="faults to inject: leader_kill, kill, pause, partition, isolation, one_way, "
        "clients, loss, disk_full, restart, rolling, leave, disk_lost, switch; with --log also "
        "log_kill, log_pause, log_quorum, log_twice, log_rollback (default: all)",
    )
    parser.add_argument(
        "--log",
        choices=("postgresql", "nats"),
        help="run the shared log on three local nodes of this service, and inject faults into "
        "those nodes too",
    )
    parser.add_argument(
        "--inject-bug",
        "--plant",
        metavar="BUG",
        default="",
        help="inject the named bug into the servers; the run is then expected to fail",
    )
    parser.add_argument(
        "--namespaces",
        action="store_true",
        help="run each server in its own network namespace on a bridge; requires root",
    )
    parser.add_argument(
        "--history",
        metavar="FILE",
        type=any_path,
        help="write every call to this file as JSON lines",
    )
    parser.add_argument(
        "--check",
        metavar="FILE",
        type=any_path,
        help="check a recorded history without starting any servers",
    )
    add_json(parser)
    parser.set_defaults(run=run, usual=vars(parser.parse_args([])))


def _servers(text: str) -> int:
    from distinv.config import Limits

    most = Limits().servers_max
    return checked_type(f"a whole number from 1 to {most}", int, lambda each: 1 <= each <= most)(
        text
    )


def run(options: argparse.Namespace) -> int:
    if options.check is not None:
        return _check(options)
    platforms.require_posix("`distinv torture`")
    from distinv.testing.torture.campaign import run_campaign
    from distinv.testing.torture.report import campaign_report, describe_campaign

    settings = _settings(options)
    with tracebacks_on_error():
        outcome = run_campaign(settings, partial(run_on, options.backend), _narrate)
    if sys.stderr.isatty():
        say("", to=sys.stderr)  # End the progress line of `_narrate`.
    if options.json:
        print_json(campaign_report(outcome))
    else:
        say(*describe_campaign(outcome))
    if outcome.interrupted:
        return 128 + outcome.interrupted
    return REJECTED if outcome.verdict == "failed" else DONE


def _check(options: argparse.Namespace) -> int:
    from distinv.testing.torture.checker import check
    from distinv.testing.torture.history import read_history
    from distinv.testing.torture.report import describe_history, history_report

    given = vars(options)
    for name, value in options.usual.items():
        if given[name] != value and name not in ("check", "json"):
            option = name.replace("_", "-")
            raise ConfigError(
                f"--{option} cannot be combined with --check, which starts no servers"
            )
    calls = read_history(options.check)
    judgement = check(calls)
    if options.json:
        print_json(history_report(calls, judgement))
    else:
        say(*describe_history(calls, judgement))
    return DONE if judgement.ok else REJECTED


def _settings(options: argparse.Namespace) -> Settings:
    from attrs import evolve

    from distinv.testing.torture.campaign import Settings
    from distinv.testing.torture.faults.plan import Kind, LogKind

    faults = _faults(options.faults, [*Kind, *(LogKind if options.log else ())])
    settings = Settings(
        duration_s=options.duration,
        leader_kills=options.leader_kills,
        servers=options.servers,
        clients=options.clients,
        callers=options.callers,
        think_us=options.think * 1_000,
        election=options.election,
        multicast=options.multicast,
        transport=options.transport,
        client_transport=options.client_transport,
        server_backend=options.backend,
        loss=options.loss,
        sealed=options.key,
        namespaces=options.namespaces,
        kinds=tuple([kind for kind in Kind if kind in faults]),
        log=options.log or "",
        log_kinds=tuple([kind for kind in LogKind if kind in faults]),
        injected_bug=options.inject_bug,
        history=options.history,
    )
    return settings if options.seed is None else evolve(settings, seed=options.seed)


def _faults(text: str | None, known: Sequence[str]) -> Sequence[str]:
    if text is None:
        return known
    names = [name.strip() for name in text.split(",") if name.strip()]
    if not names:
        raise ConfigError(f"--faults is empty; choose from {', '.join(known)}")
    for name in names:
        if name not in known:
            raise ConfigError(f"unknown fault {name!r}; choose from {', '.join(known)}")
    return names


def _narrate(line: str) -> None:
    """Show progress on a terminal, overwriting the previous line."""
    if sys.stderr.isatty():
        sys.stderr.write(f"\r{line:{_LINE_CHARS}.{_LINE_CHARS}}")
        sys.stderr.flush()
