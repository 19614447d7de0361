"""What a leader may write, so that a cluster can be upgraded one server after the other.

A kind of entry that came with a later protocol is not appended before everybody who is to hold it
is known to speak that: every voter in every set in play, and every learner. A member counts with
the protocol that it last spoke to this process (`protocols.py`), or else with the oldest. A server
that still meets such an entry, because it was put back to an earlier release, stops (`Log.append`):
it would else apply another history than the others.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from distinv.core.protocols import Holdout
from distinv.core.replica import Replica
from distinv.entry import KIND_SINCE, EntryKind, NodeId
from distinv.wire.frame import SPEAKS

if TYPE_CHECKING:  # a part of the leader, which imports it
    from distinv.core.leader import Leader


class Gate:
    """Of one leadership."""

    def __init__(self, node: Replica, leader: Leader) -> None:
        self._node = node
        self._leader = leader
        self._since = node.now
        self._told: list[int] = []
        """Kinds that people know to be withheld."""
        self._expected = {
            server: spoken.at + node.timing.link_idle_us
            for server, spoken in node.protocols.heard.items()
        }
        """Learners that have not joined this leader yet, and until when each still counts."""
        self.protocol = SPEAKS[0]
        """The newest that everybody speaks."""
        self.look()

    def look(self) -> None:
        """Somebody has come, has gone, or has said what it speaks; or time has passed."""
        node, leader = self._node, self._leader
        self._expected = {
            server: until
            for server, until in self._expected.items()
            if until > node.now and leader.progress_of(server) is None
        }
        self.protocol = max(SPEAKS[0], min([protocol for _, protocol in self._spoken()]))

    def _spoken(self) -> list[tuple[NodeId, int]]:
        """Return every member with its protocol, 0 if that is unknown."""
        node = self._node
        others = [peer for peer, _ in self._leader.followers] + [*self._expected]
        spoken = [(server, node.protocols.of(server).protocol) for server in others]
        return [(node.self_id, node.protocol), *spoken]

    @property
    def confirmed(self) -> bool:
        """Whether every follower has answered this leader."""
        return all(each.came_blank is not None for _, each in self._leader.followers)

    def holdouts(self) -> tuple[Holdout, ...]:
        """Return the members that keep `protocol` below this server's."""
        return tuple(
            Holdout(self._name_of(server), protocol, self._leader.reaches(server))
            for server, protocol in self._spoken()
            if protocol < self._node.protocol
        )

    def _name_of(self, server: NodeId) -> str:
        return self._node.protocols.of(server).name or self._leader.name_of(server)

    def may_append(self, kind: EntryKind) -> bool:
        """Whether everybody could read an entry of this kind; people are told once who cannot."""
        needed = KIND_SINCE[kind]
        if needed <= self.protocol:
            return True
        node = self._node
        answered = node.now - self._since > node.timing.quorum_us  # or had the time to
        if answered and kind not in self._told:
            self._told.append(kind)
            names = [
                self._name_of(server) for server, protocol in self._spoken() if protocol < needed
            ]
            node.tell(
                f"{kind.name} entries have to wait for servers that are not known to speak "
                f"protocol {needed}: {', '.join(names)}. Upgrade or remove them",
                "warning",
            )
        return False
