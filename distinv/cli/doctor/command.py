"""`distinv doctor`: explain why a cluster has no leader, and report other problems."""

from __future__ import annotations

import argparse
import logging
from functools import partial
from typing import TYPE_CHECKING

from distinv.cli.cluster.status import STATUS_TIMEOUT_S
from distinv.cli.connection import with_client
from distinv.cli.help import describe_default
from distinv.cli.options import (
    Commands,
    add_client,
    client_transport_of,
    config_of,
    secret_of,
    servers_of,
    uses_only_a_list,
)
from distinv.cli.output import show_lines
from distinv.cli.problems import DONE, REJECTED
from distinv.errors import DistinvError, Unavailable

if TYPE_CHECKING:
    from distinv.cli.doctor.beacon_listener import BeaconListener, Observations
    from distinv.cli.doctor.findings import Finding
    from distinv.client.client import InventoryClient
    from distinv.wire.messages import StatusReply

LISTEN_S = 3.0
"""Default time to listen for beacons."""
LISTEN_LONG_S = 7.0
"""Listening time if no server responds: long enough for every server to send a beacon."""


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "doctor",
        help="diagnose problems with a cluster",
        description="Search for the cluster's servers for a few seconds. Report which servers "
        "are present, which are missing, and how many votes are needed. Also report "
        "other clusters, mismatched keys or versions, and copied data directories. "
        "Check that the cluster accepts writes, has free disk space, and is not close to a limit. "
        "The exit status is 1 if there is a problem.",
    )
    add_client(parser)
    describe_default(
        parser,
        "--timeout",
        f"{LISTEN_S:g} to {LISTEN_LONG_S:g} seconds to find servers, and {STATUS_TIMEOUT_S:g} "
        "seconds to test a commit",
    )
    parser.set_defaults(run=_run)


def _run(options: argparse.Namespace) -> int:
    logs = [logging.getLogger(name) for name in ("distinv.client", "distinv.discovery")]
    levels = [log.level for log in logs]
    for log in logs:
        log.setLevel(logging.CRITICAL)  # These warnings are reported as findings instead.
    try:
        findings = with_client(options, lambda client: _examine(options, client))
    finally:
        for log, level in zip(logs, levels):
            log.setLevel(level)
    value = {"findings": [{"good": finding.good, "text": finding.text} for finding in findings]}
    show_lines(options, value, *[f"{finding.mark}  {finding.text}" for finding in findings])
    return DONE if all(finding.good for finding in findings) else REJECTED


async def _examine(options: argparse.Namespace, client: InventoryClient) -> list[Finding]:
    """Listen for beacons while asking the servers for their status, and then run all checks."""
    import anyio
    from attrs import evolve

    from distinv.cli.doctor.beacon_listener import BeaconListener
    from distinv.cli.doctor.diagnosis import diagnose
    from distinv.cli.doctor.this_machine import check_machine, names_not_found
    from distinv.cli.doctor.transport_checks import check_transports, working_transport

    config = config_of(options)
    key = secret_of(options)
    listener = BeaconListener(config, key, options.discovery, options.cluster)
    async with anyio.create_task_group() as group:
        if not uses_only_a_list(options):
            group.start_soon(partial(listener.listen, insecure=options.insecure))
        replies = await _poll_status(client, min(LISTEN_S, options.timeout or LISTEN_S))
        if not replies and not uses_only_a_list(options):
            rest_s = min(LISTEN_LONG_S, options.timeout or LISTEN_LONG_S) - LISTEN_S
            if rest_s > 0:
                replies = await _poll_status(client, rest_s)
        group.cancel_scope.cancel()
    seen = await _observations(options, client, listener)
    if not replies and not seen.notices and seen.given:
        # Nothing explains the silence of the given servers, so they may use the other transport.
        seen = evolve(seen, working_transport=await working_transport(options, seen.given))
    paths = await check_transports(options, client.servers, replies)
    here = check_machine(listener.config.network.port, local_only=seen.local_only)
    names = await names_not_found(seen.given)
    commits = await _check_commits(client, replies, options.timeout or STATUS_TIMEOUT_S)
    return [*commits, *diagnose(options.cluster, replies, seen), *paths, *names, *here]


async def _check_commits(
    client: InventoryClient, replies: list[StatusReply], timeout: float
) -> list[Finding]:
    """Test whether the leader can commit an entry. A status reply alone does not show this.

    If there is no leader, return no findings, because other checks report that problem.
    """
    from distinv.cli.doctor.findings import bad

    if not any(reply.leader for reply in replies):
        return []
    try:
        await client.check_commits(timeout=timeout)
    except Unavailable as error:
        return [
            bad(
                "the cluster cannot accept writes: no log entry was committed within "
                f"{timeout:g} s ({error.code}). Check the servers' logs and disks, and make sure "
                "that the network delivers large datagrams between the servers"
            )
        ]
    except DistinvError as error:
        return [bad(f"cannot check commits: {error}")]
    return []


async def _poll_status(client: InventoryClient, seconds: float) -> list[StatusReply]:
    """Collect status replies in two rounds, to include servers that are discovered late."""
    import anyio

    found: dict[int, StatusReply] = {}
    end = anyio.current_time() + seconds
    for until in (end - seconds / 2, end):
        left_s = until - anyio.current_time()
        try:
            if left_s > 0:
                replies = await client.status(digest=False, timeout=left_s)
                found.update((reply.node, reply) for reply in replies)
        except DistinvError:
            pass  # The client's notices explain why no server responds.
        await anyio.sleep(max(0.0, until - anyio.current_time()))
    return list(found.values())


async def _observations(
    options: argparse.Namespace, client: InventoryClient, listener: BeaconListener
) -> Observations:
    """Collect what the listener and the client have seen, apart from status replies."""
    from distinv.cli.doctor.beacon_listener import Observations, probe_with_options
    from distinv.transport.addresses import parse_addresses

    network = listener.config.network
    given = parse_addresses(servers_of(options), network)
    notices = {
        (notice.kind, notice.address): notice for notice in (*listener.notices, *client.warnings)
    }
    tried = options.transport
    if not tried:
        tried = "udp" if client_transport_of(options) else "udp or tcp"
    return Observations(
        servers=listener.servers,
        notices=tuple(notices.values()),
        listen_error=listener.listen_error,
        given=given,
        closed=await probe_with_options(options, (*given, *listener.duplicate_addresses)),
        local_only=listener.key is None and not options.insecure,
        beacon_port=network.beacon_port,
        transports={server.node: server.transport for server in client.servers},
        tried=tried if given else "",
    )
