"""The checks of a single server during its turns. Each raises SafetyViolation if it fails."""

from __future__ import annotations

from typing import TYPE_CHECKING

from distinv.core.events import ServerState
from distinv.core.leader import Leader
from distinv.core.quorum import is_quorum
from distinv.entry import (
    NO_BALLOT,
)
from distinv.multicast.group import GroupMulticast
from distinv.server.engine import Engine
from distinv.testing.simulator.checks.history import SafetyViolation

if TYPE_CHECKING:  # The server imports this module.
    from distinv.testing.simulator.cluster.servers import SimServer

STALL_GRACE_US = 150_000
"""Grace period for a leader to notice a stalled disk, which it checks at every heartbeat."""


def check_deferral(server: SimServer, engine: Engine, now: int, last_applied_at: int) -> None:
    """Check that a server is allowed to delay applying entries.

    See invariants 2 and 3 in `server/applier.py`.
    """
    if now < engine.node.backlog_waits_until <= now + 2 * server.world.timing.heartbeat_us:
        return
    delays = f"{server.name} delays applying entries"
    if engine.node.state is not ServerState.FOLLOWER or engine.node.leader is None:
        raise SafetyViolation(f"{delays} although it is not following a leader")
    queues = engine.queues()
    if queues["commands"] or queues["reads"] or queues["watchers"]:
        raise SafetyViolation(f"{delays} although a client is waiting")
    next_turn_at = max(now, engine.deadline())
    if next_turn_at > last_applied_at + server.world.timing.heartbeat_us:
        raise SafetyViolation(f"{delays} for longer than one heartbeat interval")


def check_takes_no_part(server: SimServer, engine: Engine) -> None:
    """Check that a server without its journal has accepted no entry, ballot or snapshot.

    Such a server may have forgotten a promise, so it must only wait to rejoin under a new id.
    """
    node = engine.consensus
    if node.log.last_index or node.promised != NO_BALLOT or engine.maintenance.fetch.source:
        raise SafetyViolation(f"{server.name} takes part although it has lost its journal")


def check_consensus(server: SimServer, engine: Engine) -> None:
    """Check the local invariants of the consensus core and of the group multicast."""
    node = engine.consensus
    node.check()
    # A real server tolerates peers whose committed entries conflict with its own. Here a conflict
    # is a bug, because no disk has lost committed entries.
    if node.contradicting:
        others = ", ".join(sorted(node.name_of(peer) for peer in node.contradicting))
        raise SafetyViolation(
            f"the committed entries of {server.name} conflict with the entries of {others}"
        )
    strategy = engine.multicaster.strategy
    if isinstance(strategy, GroupMulticast):
        strategy.check()


def check_leadership(server: SimServer, engine: Engine, now: int) -> None:
    """If a server leads, report that to the history, and check its voters and its disk."""
    node = engine.consensus
    if not isinstance(node.role, Leader):
        return
    promoted = server.world.abstentions.wrongly_promoted(node, node.role)
    if promoted is not None:
        raise SafetyViolation(
            f"{server.name} promoted {node.name_of(promoted)}, which must not vote"
        )
    history = server.world.history
    history.on_leader(server.node_id, server.boot, node.role.ballot)
    elected_us = history.elected_us.setdefault(node.role.ballot, server.world.now)
    if node.serving and is_quorum(node.sets, history.running_ids()):
        history.quorum_led_us = server.world.now
    elif node.serving:
        # A quorum has stored the no-op since the election, even if one of them has just crashed.
        history.quorum_led_us = max(history.quorum_led_us, elected_us)
    stalled_us = node.durability.oldest_write_us(now)
    if stalled_us > node.dead_disk_us + STALL_GRACE_US:
        raise SafetyViolation(
            f"{server.name} is still the leader although its disk has been stalled for "
            f"{stalled_us} µs"
        )
