"""Sizes of the in-memory tables of servers and clients, and the limits that they must respect."""

from __future__ import annotations

from typing import Any

from distinv.client.session import ClientSession
from distinv.config import Limits
from distinv.core.candidate import Candidate
from distinv.core.leader import Leader
from distinv.server.engine import Engine
from distinv.wire.endpoint import Endpoint
from distinv.wire.link import EXTENDED_WINDOWS

SLACK = 64
"""Number of entries by which a table may temporarily exceed its limit.

Limits are enforced only once per turn, so a table can overshoot between turns.
"""


def endpoint_sizes(endpoint: Endpoint) -> dict[str, int]:
    """Return the table sizes of an endpoint and its links."""
    kept = urgent = unasked = 0
    for peer in endpoint._peers.values():
        urgent = max(urgent, len(peer.urgent))
        kept += peer._sender._in_flight_bytes + peer._sender._stream.waiting_bytes
        if peer._receiver is not None:
            kept += peer._receiver._order.early_bytes + len(peer._receiver._stream._partial)
            unasked = max(unasked, len(peer._receiver._recent_gaps))
    return {
        "peers": len(endpoint._peers),
        "timers": len(endpoint._timers),
        "touched": len(endpoint._touched),
        "noticed": len(endpoint._notices._next_notice_at),
        "strays": len(endpoint._by_address),
        "answers": len(endpoint._notices.replies),
        "urgent": urgent,
        "unasked": unasked,
        "link bytes": kept,
    }


def endpoint_bounds(limits: Limits) -> dict[str, int]:
    per_peer = (
        limits.link_queue_bytes
        + limits.link_window_bytes * EXTENDED_WINDOWS
        + limits.link_reorder_bytes
        + 2 * limits.message_bytes
    )
    return {
        "peers": limits.peers_max,
        "timers": limits.peers_max,
        "touched": limits.peers_max,
        "noticed": limits.notices_max,
        "unasked": 4 * EXTENDED_WINDOWS * limits.link_window_fragments,
        "link bytes": limits.peers_max * per_peer,
    }


def engine_sizes(engine: Engine) -> dict[str, int]:
    """Return the table sizes of a server. Call this between turns."""
    server_list = engine._announcer.server_list
    from_leader = server_list._leader_list.servers if server_list._leader_list else ()
    node, client_handler = engine.consensus, engine.client_handler
    sizes = {
        "clients": len(client_handler.clients),
        "waiting": len(client_handler._waiting),
        "opening": len(client_handler._opening),
        "closing": len(client_handler._closing),
        "in log": len(client_handler.in_log),
        "reads": len(client_handler.reads.linearizable),
        "behind": len(client_handler.reads.behind),
        "watchers": len(engine._watchers.waiting),
        "jobs": engine.client_handler.jobs._count,
        "seen servers": len(server_list._beacons),
        "told servers": len(from_leader) + len(server_list._sent_to_peers),
        "alarmed": len(engine._announcer._alarms),
        "duplicates asked": engine.peers.duplicates.remembered[0],
        "duplicates placed": engine.peers.duplicates.remembered[1],
        "last heard": len(node.voters_heard),
        "clocks": len(node.clocks._offsets),
        "voter sets": len(node.log.voter_indexes),
        "held": len(node.durability._held),
        "sessions": engine.machine.session_count,
        "admin requests": len(engine._admin._waiting),
        "takers": engine.maintenance.sender.receivers,
        "other clusters": len(engine.peers.dissolving._others),
    }
    if node.bootstrap is not None:
        sizes["blanks"] = len(node.bootstrap._uninitialized)
        sizes["refused"] = len(node.bootstrap._rejected)
    if isinstance(node.role, Leader):
        sizes["followers"] = len(node.role._peers)
        sizes["queue"] = len(node.role._queue)
        sizes["questions"] = len(node.role._follower_reads)
        changes = node.role.changes
        sizes["wishes"] = len(changes.requests) + len(changes._transfers)
        sizes["leaving"] = len(changes._requested_votes)
    if isinstance(node.role, Candidate):
        sizes["promises"] = len(node.role._promises)
    return {**sizes, **endpoint_sizes(engine.endpoint)}


def engine_bounds(limits: Limits) -> dict[str, int]:
    commands, reads = limits.pending_commands, limits.pending_reads
    return {
        "clients": limits.peers_max,
        "waiting": commands,
        "opening": commands,
        "closing": commands,
        "in log": limits.sessions_max + commands,
        "reads": reads,
        "behind": reads,
        "watchers": reads,
        "jobs": reads,
        "alarmed": limits.servers_max,
        "duplicates asked": limits.notices_max,
        "duplicates placed": limits.notices_max,
        "seen servers": limits.servers_max,
        "told servers": 2 * limits.servers_max,
        "last heard": limits.peers_max,
        "clocks": limits.peers_max,
        "sessions": limits.sessions_max,
        "admin requests": limits.servers_max,
        "wishes": 2 * limits.servers_max,
        "leaving": limits.servers_max + limits.voters_max,
        "takers": limits.snapshot_receivers,
        "other clusters": limits.servers_max,
        "snapshot bytes": limits.snapshot_bytes_max,
        "blanks": limits.servers_max,
        "refused": limits.bootstrap_rejections_max,
        "followers": limits.servers_max + limits.voters_max,
        "queue": 2 * commands,
        "questions": reads,
        "promises": limits.peers_max,
        **endpoint_bounds(limits),
    }


def session_sizes(session: ClientSession) -> dict[str, int]:
    """Return the table sizes of a client session."""
    stream: Any = session._stream
    return {
        "calls": len(session._calls),
        "waiting": len(stream._waiting),
        "window": len(stream._window),
        "again": len(stream._again),
        "servers": len(session.router.table),
        "probes": len(session.router._probes),
        "notices": len(session.traffic.notices),
        **endpoint_sizes(session._endpoint),
    }


def session_bounds(limits: Limits) -> dict[str, int]:
    return {
        "calls": limits.pending_commands + limits.pending_reads,
        "window": limits.session_window,
        "servers": limits.servers_max,
        "probes": limits.servers_max,
        "notices": 16,
        **endpoint_bounds(limits),
    }


def check(sizes: dict[str, int], bounds: dict[str, int]) -> None:
    """Assert that no table exceeds its limit by more than `SLACK`."""
    for name, size in sizes.items():
        bound = bounds.get(name)
        assert bound is None or size <= bound + SLACK, (
            f"{name}: size {size} exceeds the limit {bound}"
        )
