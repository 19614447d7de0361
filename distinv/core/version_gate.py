"""The version gate keeps rolling upgrades safe by restricting what a leader may append.

The leader appends a new kind of entry only when it knows that every server supports it. This
includes every member of every active voter set, and every learner. The leader relies on the version
that each server last reported to it (see `protocols.py`). Without a report, it assumes the oldest
version.

A downgraded server may still encounter an entry that it cannot read. That server stops (see
`Log.append`), because its state would otherwise diverge from the other servers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from distinv.core.protocols import Holdout
from distinv.core.replica import Replica
from distinv.entry import KIND_SINCE, EntryKind, NodeId
from distinv.wire.versions import PROTOCOL_VERSIONS

if TYPE_CHECKING:  # The leader imports this module.
    from distinv.core.leader import Leader


class VersionGate:
    """Prevents a leader from appending entries that some server cannot read."""

    def __init__(self, node: Replica, leader: Leader) -> None:
        self._node = node
        self._leader = leader
        self._since = node.now
        self._warned: list[int] = []
        """Entry kinds for which a warning has been logged."""
        self._expected = {
            server: reported.at + node.timing.link_idle_us
            for server, reported in node.protocols.heard.items()
        }
        """Learners that are expected to join this leader. Maps each learner to the time at which
        the leader stops waiting for it.
        """
        self.protocol = PROTOCOL_VERSIONS[0]
        """The newest protocol version that all members support."""
        self.refresh()

    def refresh(self) -> None:
        """Recompute `protocol`. Call this periodically, and whenever a member joins, leaves or
        reports its version.
        """
        node, leader = self._node, self._leader
        self._expected = {
            server: until
            for server, until in self._expected.items()
            if until > node.now and leader.progress_of(server) is None
        }
        self.protocol = max(
            PROTOCOL_VERSIONS[0], min([protocol for _, protocol in self._versions()])
        )

    def _versions(self) -> list[tuple[NodeId, int]]:
        """Return each member with its protocol version, or with 0 if the version is unknown."""
        node = self._node
        others = [peer for peer, _ in self._leader.followers] + [*self._expected]
        reported = [(server, node.protocols.of(server).protocol) for server in others]
        return [(node.self_id, node.protocol), *reported]

    @property
    def confirmed(self) -> bool:
        """Whether every member, including each expected learner, has responded to this leader.

        An unused cluster that this process helped to bootstrap does not wait. Its first commands
        would otherwise race with the slowest member, and could run under the oldest protocol.
        """
        is_new = self._node.bootstrap_write_id > 0 and not self._node.has_client_data
        return is_new or not self._unconfirmed()

    def _unconfirmed(self) -> list[NodeId]:
        silent = [peer for peer, each in self._leader.followers if each.joined_empty is None]
        return [*silent, *self._expected]

    def holdouts(self) -> tuple[Holdout, ...]:
        """Return the members that have not confirmed that they support this server's protocol."""
        unconfirmed = self._unconfirmed()
        return tuple(
            Holdout(self._name_of(server), protocol, self._is_reached(server))
            for server, protocol in self._versions()
            if protocol < self._node.protocol or server in unconfirmed
        )

    def _is_reached(self, server: NodeId) -> bool:
        """Return whether a member responds, or is a learner that has had no time to join yet."""
        is_early = self._node.now - self._since <= self._node.timing.quorum_us
        return self._leader.reaches(server) or (is_early and server in self._expected)

    def _name_of(self, server: NodeId) -> str:
        return self._node.protocols.of(server).name or self._leader.name_of(server)

    def may_append(self, kind: EntryKind) -> bool:
        """Return whether all members can read this kind of entry. If not, warn once."""
        needed = KIND_SINCE[kind]
        if needed <= self.protocol:
            return True
        node = self._node
        # The members have had time to respond.
        answered = node.now - self._since > node.timing.quorum_us
        if answered and kind not in self._warned:
            self._warned.append(kind)
            names = [
                self._name_of(server) for server, protocol in self._versions() if protocol < needed
            ]
            node.log_message(
                f"cannot append {kind.name} entries yet, because these servers are not known to "
                f"support protocol {needed}: {', '.join(names)}. Upgrade or remove them",
                "warning",
            )
        return False
