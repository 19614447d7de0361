"""Keeps a restored cluster from selling beside the cluster that it was copied from.

A cluster is *newly restored* from `restore` or `recover` until its first command. The store records
this, so it holds on every server and across restarts. Invariants:

1. A newly restored cluster accepts no command while it hears a server of another cluster that has
   its name and data. That server need not have a leader: its majority may be out of our reach, or
   may return.
2. A server of a newly restored cluster accepts no command until it has searched for such servers.
3. After the cluster's first command, the gate has no effect.
4. While the gate is closed, a client that can reach both clusters hears the other one first.

Silence is measured in searches instead of time, so that a suspended process does not mistake its
own pause for silence. A replayed beacon counts too, but can only postpone the first command.
"""

from typing import NamedTuple

from distinv._util.field_types import TEXT_CHARS_MAX
from distinv._util.hosts import format_address, without_zone
from distinv.entry import NodeId
from distinv.server.context import Context
from distinv.wire.codec import encode
from distinv.wire.events import Incoming
from distinv.wire.messages import Beacon, Discover, ServerInfo

_FIRST_SEARCHES = 8
"""Number of searches before the first command. They take two seconds, and allow for packet loss."""
_SILENT_SEARCHES = 60
"""Number of searches after which a silent server counts as stopped. They take 15 seconds, which
outlasts a restart of that server.
"""
_HEAD_START_SEARCHES = 3
"""Number of searches for which the response to a client's `Discover` is delayed."""


class _Heard(NamedTuple):
    """A message, and the number of searches that had been sent when it arrived."""

    incoming: Incoming
    searches: int


class _OtherServer(NamedTuple):
    name: str
    heard: _Heard


class RestoreGate:
    def __init__(self, context: Context) -> None:
        self._context = context
        self._searches = 0
        self._search_at = 0
        self.others: dict[NodeId, _OtherServer] = {}
        """The servers of other clusters that keep the gate closed."""
        self.delayed: dict[NodeId, _Heard] = {}
        """Each client's first unanswered `Discover`."""

    @property
    def is_closed(self) -> bool:
        if not self._context.machine.is_newly_restored:
            return False
        return bool(self.others) or self._searches < _FIRST_SEARCHES

    def servers_to_stop(self) -> tuple[ServerInfo, ...]:
        if not self.others or not self.is_closed:
            return ()
        return tuple(
            ServerInfo(node, other.name, without_zone(other.heard.incoming.address), "", 0, False)
            for node, other in sorted(self.others.items())
        )

    def rejection(self) -> tuple[str, str]:
        """Return the reason and the detail with which a closed gate rejects a command."""
        if not self.others:
            return "overloaded", ""  # The client retries until the first searches are done.
        return "duplicate_cluster", self._explain()

    def _explain(self) -> str:
        servers = ", ".join(
            f"{other.name} at {format_address(other.heard.incoming.address)}"
            for _, other in sorted(self.others.items())
        )
        message = (
            "this restored cluster accepts no commands while another cluster is also named "
            f"{self._context.settings.cluster_name!r}. To test a backup, restore it with "
            f"`--cluster test` instead. To replace the other cluster, stop its servers: {servers}"
        )
        return message[:TEXT_CHARS_MAX]

    # --- searching for other clusters ---------------------------------------------------------

    def deadline(self) -> int | None:
        """Return the time of the next search, or None if the cluster needs no more."""
        context = self._context
        if not (context.machine.is_newly_restored or self.delayed):
            return None
        if not context.node.identified:
            return None  # The id must not be sent before it is durable.
        return max(self._search_at, context.node.now)

    def on_deadline(self, now: int) -> None:
        """Search as a client does, because every server answers that request at once."""
        if now < self._search_at or self.deadline() is None:
            return
        context = self._context
        self._searches += 1
        self._forget_stopped_servers()
        interval_us = context.timing.beacon_us
        if self.is_closed or self.delayed:
            interval_us = context.timing.beacon_unjoined_us
        self._search_at = now + interval_us

        request = encode(Discover(context.settings.cluster_name))
        targets = context.targets()
        for target in targets:
            context.endpoint.send_to(target, request, now)
        for other in self.others.values():
            incoming = other.heard.incoming
            if incoming.address not in targets:
                context.endpoint.send_to(incoming.address, request, now, incoming.seal)

    def _forget_stopped_servers(self) -> None:
        was_blocked = bool(self.others)
        self.others = {
            node: other
            for node, other in self.others.items()
            if self._searches - other.heard.searches < _SILENT_SEARCHES
        }
        if was_blocked and not self.others:
            self._context.log("the other cluster has stopped, so this cluster accepts commands")

    def on_foreign_beacon(self, incoming: Incoming, beacon: Beacon, now: int) -> None:
        """Record a beacon from another cluster of this name."""
        context = self._context
        # A cluster without data has nothing to sell.
        if not context.machine.is_newly_restored or not beacon.has_data:
            return
        is_new = incoming.peer not in self.others
        if is_new and len(self.others) >= context.limits.servers_max:
            return
        heard = _Heard(incoming, self._searches)
        self.others[incoming.peer] = _OtherServer(beacon.server_name, heard)
        if is_new:
            self._search_at = min(self._search_at, now + context.timing.beacon_unjoined_us)
            context.log(self._explain(), "error")

    # --- clients that search for this cluster -------------------------------------------------

    def delay_discover(self, incoming: Incoming) -> None:
        """Delay the response to a client, which stays with the first cluster that it hears."""
        if len(self.delayed) < self._context.limits.peers_max:
            self.delayed.setdefault(incoming.peer, _Heard(incoming, self._searches))

    def take_due_discovers(self) -> list[Incoming]:
        """Remove and return the delayed requests that must be answered now."""
        due = [
            heard.incoming
            for heard in self.delayed.values()
            if self._searches - heard.searches >= _HEAD_START_SEARCHES
        ]
        for incoming in due:
            del self.delayed[incoming.peer]
        return due
