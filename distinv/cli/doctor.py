"""`distinv doctor`: why there is no leader, or what is not as it should be, in plain words."""

from __future__ import annotations

import argparse
import logging
from functools import partial
from typing import TYPE_CHECKING

from distinv.cli.options import Commands, add_client, config_of, secret_of, servers_of, with_client
from distinv.cli.output import show_lines
from distinv.cli.problems import DONE, REFUSED
from distinv.cli.status import GLANCE_S, NOT_CHECKED
from distinv.errors import DistinvError, Unavailable

if TYPE_CHECKING:
    from distinv.cli.beacon_listener import BeaconListener, Heard
    from distinv.cli.diagnosis import Finding
    from distinv.client.client import InventoryClient
    from distinv.wire.messages import StatusReply

LISTEN_S = 3.0
"""Servers without a leader make themselves known ten times in this time."""
LISTEN_LONG_S = 7.0
"""When nobody answers: in this time every server makes itself known, of whatever cluster."""


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "doctor",
        help="say in plain words what is wrong with a cluster",
        description="Look for the cluster's servers for some seconds, and say who is there, who "
        "is missing, how many votes are needed, and what else was heard: other clusters, other "
        "keys, other versions, copied servers. Check that the cluster commits, and that its disks "
        "have room. Exit status 1 when something is wrong.",
    )
    add_client(parser)
    parser.set_defaults(run=_run)


def _run(options: argparse.Namespace) -> int:
    logs = [logging.getLogger(name) for name in ("distinv.client", "distinv.discovery")]
    levels = [log.level for log in logs]
    for log in logs:
        log.setLevel(logging.CRITICAL)  # what is noticed is told below
    try:
        findings = with_client(options, lambda client: _examine(options, client))
    finally:
        for log, level in zip(logs, levels):
            log.setLevel(level)
    value = {"findings": [{"good": each.good, "text": each.text} for each in findings]}
    show_lines(options, value, *[f"{each.mark}  {each.text}" for each in findings])
    return DONE if all(each.good for each in findings) else REFUSED


async def _examine(options: argparse.Namespace, client: InventoryClient) -> list[Finding]:
    import anyio

    from distinv.cli.beacon_listener import BeaconListener
    from distinv.cli.diagnosis import diagnose
    from distinv.cli.this_machine import look_around, names_not_found

    listener = BeaconListener(config_of(options), secret_of(options), options.discovery)
    async with anyio.create_task_group() as group:
        if options.servers is None:
            group.start_soon(partial(listener.listen, insecure=options.insecure))
        replies = await _ask(client, min(LISTEN_S, options.timeout or LISTEN_S))
        if not replies and options.servers is None:
            rest_s = min(LISTEN_LONG_S, options.timeout or LISTEN_LONG_S) - LISTEN_S
            if rest_s > 0:
                replies = await _ask(client, rest_s)
        group.cancel_scope.cancel()
    heard = await _heard(options, client, listener)
    here = look_around(listener.config.network.port, here_only=heard.here_only)
    names = await names_not_found(heard.asked)
    commits = await _check_commits(client, replies, options.timeout or GLANCE_S)
    return [*commits, *diagnose(options.cluster, replies, heard), *names, *here]


async def _check_commits(
    client: InventoryClient, replies: list[StatusReply], timeout: float
) -> list[Finding]:
    """A leader can answer and still commit nothing. Without one, the other findings say why."""
    from distinv.cli.diagnosis import bad, by_the_way

    if not any(reply.leader for reply in replies):
        return []
    try:
        return [] if await client.check_commits(timeout=timeout) else [by_the_way(NOT_CHECKED)]
    except Unavailable as error:
        return [
            bad(
                f"nothing can be sold: no log entry was committed within {timeout:g} s "
                f"({error.code}). See the servers' logs: do their disks finish writes, and do "
                "large datagrams pass between them?"
            )
        ]
    except DistinvError as error:
        return [bad(f"cannot check commits: {error}")]


async def _ask(client: InventoryClient, seconds: float) -> list[StatusReply]:
    """Everybody who is there at first, and again who was found in that time."""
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
            pass  # why nobody answers is among what was noticed
        await anyio.sleep(max(0.0, until - anyio.current_time()))
    return list(found.values())


async def _heard(
    options: argparse.Namespace, client: InventoryClient, listener: BeaconListener
) -> Heard:
    from distinv.cli.beacon_listener import Heard, refused_of
    from distinv.transport.addresses import parse_addresses

    network = listener.config.network
    asked = parse_addresses(servers_of(options) or (), network)
    notices = {(each.kind, each.address): each for each in (*listener.notices, *client.noticed)}
    return Heard(
        servers=listener.servers,
        notices=tuple(notices.values()),
        deaf=listener.deaf,
        asked=asked,
        refused=await refused_of((*asked, *listener.doubled), network),
        here_only=listener.key is None and not options.insecure,
        beacon_port=network.beacon_port,
    )
