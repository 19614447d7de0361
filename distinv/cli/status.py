"""`distinv status`: who leads, who follows, who has no quorum, and how far each server has come."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from distinv.cli.options import Commands, add_client, with_client
from distinv.cli.output import print_json, print_table, say, show_lines
from distinv.cli.problems import DONE, UNAVAILABLE

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.client.status import ClusterStatus, KeyStatus, ServerStatus

COLUMNS = ("name", "role", "vote", "seq", "index", "lag", "quorum", "address", "state_digest")
_OF_CONSENSUS = ("vote", "quorum")
TIME_APART_US = 15_000_000
"""As for `distinv doctor`."""
GLANCE_S = 5.0
"""Who is there answers in milliseconds, on a busy machine in seconds; a digest takes its time."""
SHOWN = 16
"""Digits of the state digest: enough for eyes. `--json` has all."""
NOT_CHECKED = "no commit was tested, since the leader runs an earlier release"


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "status",
        help="show the servers, the leader, and how far each has come",
        description="Ask every server of the cluster that can be found what it is. `lag` is how "
        "many log entries a server has yet to apply; `quorum` says of one without a leader for how "
        "long that has been so; `state_digest` is equal at equal index. Exit status 3 when "
        "nobody leads or nobody answers.",
    )
    parser.add_argument(
        "--check",
        action="store_true",
        help="a health check: one line, and exit status 0 only if the cluster commits and reads",
    )
    parser.add_argument(
        "--digest",
        action="store_true",
        help="also the digest of the stock, equal at equal seq: seconds for a million levels",
    )
    add_client(parser)
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    timeout = options.timeout
    if timeout is None and not options.digest:
        timeout = GLANCE_S
    if options.check:
        seq, committed = with_client(options, lambda client: _check(client, timeout))
        caveat = "" if committed else f"; {NOT_CHECKED}"
        line = f"ok: the cluster {options.cluster} serves, at seq {seq}{caveat}"
        return show_lines(options, {"status": "ok", "seq": seq}, line)
    found = with_client(
        options, lambda client: client.cluster(digest=options.digest, timeout=timeout)
    )
    if options.json:
        print_json(found)
    else:
        show(found, digest=options.digest)
    return DONE if found.leader else UNAVAILABLE


async def _check(client: InventoryClient, timeout: float | None) -> tuple[int, bool]:
    """The seq, and whether commits could be checked as well."""
    page = await client.list_items(limit=1, timeout=timeout)
    return page.as_of, await client.check_commits(timeout=timeout)


def show(found: ClusterStatus, *, digest: bool = False) -> None:
    from distinv.client.status import size_text

    say(headline(found))
    columns = (*COLUMNS, "digest") if digest else COLUMNS
    shown = [at for at, name in enumerate(columns) if not (found.log and name in _OF_CONSENSUS)]
    rows = [[row(server)[at] for at in shown] for server in found.servers]
    print_table([columns[at] for at in shown], rows)
    free = [
        f"{server.name} {size_text(server.disk_free_bytes)}"
        for server in found.servers
        if server.disk_free_bytes is not None
    ]
    if free:
        say(f"free disk space: {', '.join(free)}")
    for line in (*found.log_problems, *found.log_warnings, *found.other_limits, *found.put_back):
        say(line)
    for line in (*found.low_disk, *found.forks):
        say(line)
    if len(found.keys) > 1:
        say("the cluster key is being changed:", *map(describe_key, found.keys))
    if abs(found.time_ahead_us or 0) > TIME_APART_US:
        say("the cluster's time is far from the leader's clock: distinv doctor says what it means")


def describe_key(key: KeyStatus) -> str:
    """One line about who has a key and who uses it."""
    seals = f"used by {', '.join(key.sealed_by)}" if key.sealed_by else "understood"
    clients = f"by clients: {key.clients_text}" if key.clients else "by no client heard so far"
    return f"{key.fingerprint}: {seals}; {clients}"


def headline(found: ClusterStatus) -> str:
    if found.log is not None:
        serving = sum(server.role == "relay" for server in found.servers)
        return (
            f"cluster {found.name} ({found.cluster_id:016x}) on {found.log}: "
            f"{serving} of {len(found.servers)} servers serve"
        )
    leader = f"{found.leader} leads" if found.leader else "nobody leads"
    return f"cluster {found.name} ({found.cluster_id:016x}): {leader}, term {found.term}"


def row(server: ServerStatus) -> tuple[object, ...]:
    """One line of the table, in the order of its columns, the digest last."""
    host_port = f"{server.address[0]}:{server.address[1]}" if server.address else ""
    return (
        server.name,
        server.role,
        "yes" if server.votes else "no",
        server.seq,
        server.index,
        server.lag,
        f"none for {_duration(server.no_quorum_us)}" if server.no_quorum_us else "",
        host_port,
        server.state_digest and server.state_digest[:SHOWN],
        server.digest,
    )


def _duration(us: int) -> str:
    return f"{us // 1_000} ms" if us < 1_000_000 else f"{us / 1_000_000:.1f} s"
