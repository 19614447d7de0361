"""Checks that a server that must not vote gets a vote only at the operator's request."""

from distinv.core.leader import Leader
from distinv.core.node import Node
from distinv.entry import NO_BALLOT, Ballot, NodeId


class Abstentions:
    """Remembers the servers that must not vote, whatever they and their leaders forget."""

    def __init__(self) -> None:
        self._barred: dict[NodeId, Ballot] = {}
        """The first ballot in which each server must not be promoted."""
        self._exempt: set[NodeId] = set()

    def bar(self, server: NodeId, ballot: Ballot = NO_BALLOT) -> None:
        self._barred.setdefault(server, ballot)

    def bars(self, server: NodeId) -> bool:
        return server in self._barred

    def exempt(self, server: NodeId) -> None:
        """Stop checking a server, because the operator has promoted it or rolled it back."""
        self._exempt.add(server)

    def wrongly_promoted(self, node: Node, leader: Leader) -> NodeId | None:
        """Note the removals that a leader can confirm, and return a barred server that votes."""
        for peer, progress in leader.followers:
            if progress.abstains and node.serving and not node.is_voter(peer):
                self.bar(peer, leader.ballot)
        for server, since in self._barred.items():
            if node.is_voter(server) and leader.ballot >= since and server not in self._exempt:
                latest = node.log.voters_at(node.voters_index)
                if server in latest.ids:
                    return server
        return None
