"""Server ids and snapshot heads for the tests of snapshot transfers."""

from distinv.entry import Ballot, NodeId, Position, SnapshotHead, Voter, VoterSet

ANNE, BERT, CARL = NodeId(1), NodeId(2), NodeId(3)
VOTERS = VoterSet("shop", 7, (Voter(1, "anne"),))


def head(index: int, size: int = 250, digest: bytes = b"d" * 16) -> SnapshotHead:
    ballot = Ballot(1, 1)
    position = Position(index, ballot, b"h" * 16)
    return SnapshotHead(position, 1_000, 1, ballot, VOTERS, size, digest)
