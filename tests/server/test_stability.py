"""Mapping log acknowledgements to the multicast messages that they cover."""

from distinv.entry import ORIGIN, Ballot, Entry, EntryKind, NodeId
from distinv.server.log.multicaster import Stability
from distinv.wire.messages import Append, AppendAck

FIRST, SECOND = Ballot(1, NodeId(1)), Ballot(3, NodeId(1))


def sent(stability: Stability, ballot: Ballot, *indexes: int) -> None:
    for index in indexes:
        entry = Entry(index, ballot, 0, EntryKind.NOOP, b"", bytes(32))
        stability.on_sent(Append(ballot, ORIGIN, (entry,), 0, 0))


def count(stability: Stability, ballot: Ballot, verified: int) -> int:
    return stability.on_ack(AppendAck(ballot, verified, 0, 0, 0))


def test_ack_covers_all_messages_up_to_its_index() -> None:
    stability = Stability()
    sent(stability, FIRST, 7, 8, 11)  # Entries 9 and 10 were not multicast.
    assert [count(stability, FIRST, verified) for verified in (6, 7, 8, 10, 11, 99)] == [
        *(0, 1, 2, 2, 3, 3)
    ]


def test_ack_from_another_ballot_confirms_no_messages() -> None:
    """The same index may hold a different entry, because the log may have been truncated."""
    stability = Stability()
    assert count(stability, FIRST, 5) == 0
    sent(stability, FIRST, 7, 8)
    sent(stability, SECOND, 8)
    assert count(stability, FIRST, 8) == 0
    assert count(stability, SECOND, 7) == 0
    assert count(stability, SECOND, 8) == 3


def test_tracked_messages_are_bounded() -> None:
    stability = Stability()
    sent(stability, FIRST, *range(1, 3_000))
    assert len(stability._last_entries) == 1_024
    assert count(stability, FIRST, 2_999) == 2_999
