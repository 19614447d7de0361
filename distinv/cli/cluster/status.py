"""`distinv status`: show each server's role, progress and quorum state."""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from typing import TYPE_CHECKING

from distinv._util.hosts import format_address
from distinv.cli.cluster.copies import describe_copy
from distinv.cli.connection import with_client
from distinv.cli.help import describe_default
from distinv.cli.options import Commands, add_client
from distinv.cli.output import print_json, print_table, say, show_lines
from distinv.cli.problems import DONE, UNAVAILABLE
from distinv.errors import Unavailable

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.client.status import ClusterStatus, KeyStatus, KnownServer, ServerStatus

COLUMNS = ("name", "role", "vote", "seq", "index", "lag", "quorum", "address", "state_digest")
_OF_CONSENSUS = ("vote", "quorum")
TIME_APART_US = 15_000_000
"""Clock difference at which a warning is printed; the same as in `distinv doctor`."""
STATUS_TIMEOUT_S = 5.0
"""Default timeout for a status request without `--digest`."""
SHOWN = 16
"""Number of digits of the state digest in the table. `--json` prints them all."""


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "status",
        help="show the servers, their roles and their progress",
        description="Show the status of every server that can be found. `lag` is the number of "
        "log entries that a server has yet to apply. `quorum` shows how long a "
        "server has been without a leader. Servers that have applied the same "
        "entries have the same `state_digest`. If servers share a name, their ids are shown "
        "too. The exit status is 3 if there is no "
        "leader or no server responds.",
    )
    parser.add_argument(
        "--check",
        action="store_true",
        help="health check: print one line, and exit with 0 only if the cluster can commit and "
        "read, no store is damaged, its shared log is safe, no daily backup has failed or is "
        "overdue, and no other cluster of its name is serving",
    )
    parser.add_argument(
        "--digest",
        action="store_true",
        help="also show the inventory digest (slow for large inventories)",
    )
    add_client(parser)
    describe_default(parser, "--timeout", f"{STATUS_TIMEOUT_S:g}, or 10 with --digest")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    timeout = options.timeout
    if timeout is None and not options.digest:
        timeout = STATUS_TIMEOUT_S
    if options.check:
        seq = with_client(options, lambda client: _check(client, timeout))
        line = f"ok: cluster {options.cluster} is serving at seq {seq}"
        return show_lines(options, {"status": "ok", "seq": seq}, line)
    found = with_client(
        options, lambda client: client.cluster(digest=options.digest, timeout=timeout)
    )
    if options.json:
        print_json(found)
    else:
        show(found, digest=options.digest)
    return DONE if found.leader else UNAVAILABLE


async def _check(client: InventoryClient, timeout: float | None) -> int:
    """Check that the cluster can read and commit, and that no server reports a problem.

    Return the current seq.
    """
    from distinv.client.status import check_problems

    page = await client.list_items(limit=1, timeout=timeout)
    status = await client.cluster(digest=False, timeout=timeout)
    problems = [text for texts in check_problems(status).values() for text in texts]
    if problems:
        raise Unavailable(f"{'; '.join(problems)}. Run `distinv doctor`.")
    await client.check_commits(timeout=timeout)
    return page.as_of


def show(found: ClusterStatus, *, digest: bool = False) -> None:
    """Print the headline, the table of servers, and one line for each remark."""
    say(headline(found))
    _print_servers(found, digest=digest)
    for line in _remarks(found):
        say(line)


def _print_servers(found: ClusterStatus, *, digest: bool) -> None:
    columns = [*COLUMNS, "digest"] if digest else [*COLUMNS]
    if found.log:  # A shared log has no votes and no quorum.
        columns = [name for name in columns if name not in _OF_CONSENSUS]
    names = {server.name for server in found.servers}
    if len(names) < len(found.servers):  # Commands such as `remove` then need the id.
        columns.insert(1, "id")
    rows = []
    for server in found.servers:
        values = dict(zip((*COLUMNS, "digest"), row(server)))
        values["id"] = f"{server.node:016x}"
        rows.append([values[name] for name in columns])
    print_table(columns, rows)


def _remarks(found: ClusterStatus) -> list[str]:
    """Return the lines that follow the table."""
    lines = [
        *describe_transports(found.servers),
        *found.unchecked,
        *[describe_copy(copy, found) for copy in found.copies],
        *_describe_free_space(found.servers),
        *found.log_problems,
        *found.log_warnings,
        *found.other_limits,
        *found.put_back,
        *found.store_problems,
        *found.backup_problems,
        *found.low_disk,
        *found.filling_limits,
        *(found.forks or found.namesakes),
        *found.chosen_plugins,
        *found.mixed_plugins,
        *found.missing_plugins,
    ]
    if len(found.keys) > 1:
        lines.append("a key rotation is in progress:")
        lines += map(describe_key, found.keys)
    if abs(found.time_ahead_us or 0) > TIME_APART_US:
        lines.append(
            "the cluster time is far from the leader's clock; run `distinv doctor` for details"
        )
    return lines


def _describe_free_space(servers: Iterable[ServerStatus]) -> list[str]:
    """Return a line with each server's free disk space, unless no server reports it."""
    from distinv.client.status_assembly import size_text

    sizes = [
        f"{server.name} {size_text(server.disk_free_bytes)}"
        for server in servers
        if server.disk_free_bytes is not None
    ]
    if not sizes:
        return []
    return [f"free disk space: {', '.join(sizes)}"]


def describe_transports(servers: Iterable[ServerStatus | KnownServer]) -> list[str]:
    """Return a line that says how each server was reached, unless all were reached over UDP."""
    names: dict[str, list[str]] = {}
    for server in servers:
        if server.transport is not None:
            names.setdefault(server.transport, []).append(server.name)
    if names.keys() <= {"udp"}:
        return []
    parts = [f"{medium} to {', '.join(names[medium])}" for medium in sorted(names)]
    return [f"transport: {'; '.join(parts)}"]


def describe_key(key: KeyStatus) -> str:
    """Return a line that lists the servers and clients that use a key."""
    seals = f"used by {', '.join(key.sealed_by)}" if key.sealed_by else "accepted"
    clients = f"clients: {key.clients_text}" if key.clients else "no clients seen so far"
    return f"{key.fingerprint}: {seals}; {clients}"


def headline(found: ClusterStatus) -> str:
    if found.log is not None:
        serving = [server for server in found.servers if server.role == "relay"]
        return (
            f"cluster {found.name} ({found.cluster_id:016x}) on {found.log}: {len(serving)} of "
            f"{len(found.servers)} servers are serving"
        )
    leader = f"leader {found.leader}" if found.leader else "no leader"
    return f"cluster {found.name} ({found.cluster_id:016x}): {leader}, term {found.term}"


def row(server: ServerStatus) -> tuple[object, ...]:
    """Return a server's table row: the values of `COLUMNS`, then the digest."""
    host_port = format_address(server.address) if server.address else ""
    return (
        server.name,
        server.role,
        _vote(server),
        server.seq,
        server.index,
        server.lag,
        f"none for {_duration(server.no_quorum_us)}" if server.no_quorum_us else "",
        host_port,
        server.state_digest and server.state_digest[:SHOWN],
        server.digest,
    )


def _vote(server: ServerStatus) -> str:
    if server.votes:
        return "yes"
    return "never" if server.never_vote else "no"


def _duration(us: int) -> str:
    return f"{us // 1_000} ms" if us < 1_000_000 else f"{us / 1_000_000:.1f} s"
