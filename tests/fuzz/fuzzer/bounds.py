"""Sizes of the in-memory tables of servers and clients, and the limits that they must respect."""

from typing import Any, NamedTuple

from distinv.client.session import ClientSession
from distinv.config import Limits
from distinv.core.candidate import Candidate
from distinv.core.leader import Leader
from distinv.server.engine import Engine
from distinv.wire.endpoint import Endpoint
from distinv.wire.link import EXTENDED_WINDOWS, queue_capacity

SLACK = 64
"""Number of entries by which a table may temporarily exceed its limit.

Limits are enforced only once per turn, so a table can overshoot between turns.
"""


class Table(NamedTuple):
    size: int
    limit: int | None = None


def endpoint_tables(endpoint: Endpoint, limits: Limits) -> dict[str, Table]:
    """Return the tables of an endpoint and its links."""
    per_peer = (
        queue_capacity(limits)
        + limits.link_window_bytes * EXTENDED_WINDOWS
        + limits.link_reorder_bytes
        + 2 * limits.message_bytes
    )
    kept = urgent = unasked = 0
    for peer in endpoint._peers.values():
        urgent = max(urgent, len(peer.urgent))
        kept += peer._sender._in_flight_bytes + peer._sender._stream.waiting_bytes
        if peer._receiver is not None:
            kept += peer._receiver._order.early_bytes + len(peer._receiver._stream.partial)
            unasked = max(unasked, len(peer._receiver._recent_gaps))
    return {
        "peers": Table(len(endpoint._peers), limits.peers_max),
        "timers": Table(len(endpoint._timers), limits.peers_max),
        "touched": Table(len(endpoint._touched), limits.peers_max),
        "noticed": Table(len(endpoint._notices._next_notice_at), limits.notices_max),
        "strays": Table(len(endpoint._by_address)),
        "answers": Table(len(endpoint._notices.replies)),
        "urgent": Table(urgent),
        "unasked": Table(unasked, 4 * EXTENDED_WINDOWS * limits.link_window_fragments),
        "link bytes": Table(kept, limits.peers_max * per_peer),
    }


def engine_tables(engine: Engine, limits: Limits) -> dict[str, Table]:
    """Return the tables of a server. Call this between turns."""
    commands, reads = limits.pending_commands, limits.pending_reads
    server_list = engine._announcer.server_list
    from_leader = server_list._leader_list.servers if server_list._leader_list else ()
    node, client_handler = engine.consensus, engine.client_handler
    restore_gate = engine.client_handler.restore_gate
    tables = {
        "clients": Table(len(client_handler.clients), limits.peers_max),
        "waiting": Table(len(client_handler._waiting), commands),
        "opening": Table(len(client_handler._opening), commands),
        "closing": Table(len(client_handler._closing), commands),
        "in log": Table(len(client_handler.in_log), limits.sessions_max + commands),
        "reads": Table(len(client_handler.reads.linearizable), reads),
        "behind": Table(len(client_handler.reads.behind), reads),
        "watchers": Table(len(engine._watchers.waiting), reads),
        "jobs": Table(engine.client_handler.jobs._count, reads),
        "seen servers": Table(len(server_list._beacons), limits.servers_max),
        "told servers": Table(
            len(from_leader) + len(server_list._sent_to_peers), 2 * limits.servers_max
        ),
        "alarmed": Table(len(engine._announcer._alarms), limits.servers_max),
        "duplicates asked": Table(engine.peers.duplicates.remembered[0], limits.notices_max),
        "duplicates placed": Table(engine.peers.duplicates.remembered[1], limits.notices_max),
        "last heard": Table(len(node.voters_heard), limits.peers_max),
        "clocks": Table(len(node.clocks._offsets), limits.peers_max),
        "voter sets": Table(len(node.log.voter_indexes)),
        "held": Table(len(node.durability._held)),
        "sessions": Table(engine.machine.session_count, limits.sessions_max),
        "admin requests": Table(len(engine._admin._waiting), limits.servers_max),
        "takers": Table(engine.maintenance.sender.receivers, limits.snapshot_receivers),
        "servers to stop": Table(len(restore_gate.others), limits.servers_max),
        "delayed searches": Table(len(restore_gate.delayed), limits.peers_max),
        "namesakes": Table(len(engine.peers.announcer.namesakes.candidates), limits.servers_max),
        "other clusters": Table(len(engine.peers.dissolving._others), limits.servers_max),
    }
    if node.bootstrap is not None:
        tables["blanks"] = Table(len(node.bootstrap._uninitialized), limits.servers_max)
        tables["refused"] = Table(len(node.bootstrap._rejected), limits.bootstrap_rejections_max)
    if isinstance(node.role, Leader):
        tables["followers"] = Table(len(node.role._peers), limits.servers_max + limits.voters_max)
        tables["queue"] = Table(len(node.role._queue), 2 * commands)
        tables["questions"] = Table(len(node.role._follower_reads), reads)
        changes = node.role.changes
        tables["wishes"] = Table(
            len(changes.requests) + len(changes._transfers), 2 * limits.servers_max
        )
        tables["leaving"] = Table(
            len(changes._requested_votes), limits.servers_max + limits.voters_max
        )
    if isinstance(node.role, Candidate):
        tables["promises"] = Table(len(node.role._promises), limits.peers_max)
    return {**tables, **endpoint_tables(engine.endpoint, limits)}


def session_tables(session: ClientSession, limits: Limits) -> dict[str, Table]:
    """Return the tables of a client session."""
    stream: Any = session._stream
    return {
        "calls": Table(len(session._calls), limits.pending_commands + limits.pending_reads),
        "waiting": Table(len(stream._waiting)),
        "window": Table(len(stream._window), limits.session_window),
        "again": Table(len(stream._again)),
        "servers": Table(len(session.router.table), limits.servers_max),
        "probes": Table(len(session.router.watch._probes), limits.servers_max),
        "notices": Table(len(session.traffic.notices), 16),
        **endpoint_tables(session._endpoint, limits),
    }


def sizes(tables: dict[str, Table]) -> dict[str, int]:
    return {name: table.size for name, table in tables.items()}


def check(tables: dict[str, Table], slack: int = SLACK) -> None:
    """Assert that no table exceeds its limit by more than `slack`."""
    for name, (size, limit) in tables.items():
        if limit is not None:
            assert size <= limit + slack, f"{name}: size {size} exceeds the limit {limit}"
