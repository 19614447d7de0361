"""Under a released protocol, every kind of effect is stored with the bytes of that release.

The checksums are those of release 0.8. Never edit one: servers of two releases would diverge.
"""

from collections.abc import Iterator
from contextlib import closing
from zlib import crc32

from distinv import calls
from distinv.entry import Ballot, EntryKind, make_entry
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.outcomes import Accepted, decode_outcome
from distinv.wire.batch import ClusterSettings, OpenCommand, SessionCommand, encode_batch

STEPS = [
    ("ItemRow", calls.put_item("MUG", name="Mug"), 0xEBE58EB2),
    ("LocationRow", calls.put_location("shop"), 0xB408A206),
    ("LineEffect", calls.receive({"MUG": 20}), 0xF7943A8A),
    ("KeyUse", calls.ship({"MUG": 4}, idempotency_key="order-1"), 0x037FE8A7),
    ("PartlyReversed", calls.reverse(4, lines={"MUG": 1}), 0xB8D86F1C),
    ("LineEffect", calls.transfer({"MUG": 2}, "main", "shop"), 0x036B0188),
    ("Reversed", calls.reverse(6), 0x3C6C938D),
    ("ReservationRow", calls.reserve({"MUG": 2}, ttl=600), 0x2AE624FE),
    ("ReservationRow", calls.fulfill(1), 0x41C63540),
    ("ThresholdRow", calls.set_reorder_point("MUG", 5), 0xE7631C8A),
    ("CountRow", calls.open_count(), 0x13E969F8),
    ("CountRow", calls.record_count(1, {"MUG": 9}), 0x3CEABBDD),
    ("Recount", calls.apply_count(1), 0xF4C8D3C8),
    ("LineEffect", calls.ship({"MUG": 12}, happened=True), 0xC1908057),
    ("Counted", calls.set_on_hand("MUG", 3, force=True, reason="count"), 0x64C5B3AC),
]
"""A stored type, a command that stores it, and a checksum of the state digest afterwards."""


def checksums() -> Iterator[int]:
    with closing(StateMachine()) as machine:

        def apply(*batch):
            time_us = (machine.time_us or 1_700_000_000_000_000) + 1_000_000
            payload = encode_batch(list(batch))
            entry = make_entry(machine.position, Ballot(1, 7), time_us, EntryKind.COMMANDS, payload)
            return machine.apply(entry)[0]

        session = apply(ClusterSettings(8), OpenCommand(1, "till")).session
        for number, (_, call, _) in enumerate(STEPS, start=1):
            applied = apply(SessionCommand(session, number, number - 1, call.encode()))
            assert isinstance(decode_outcome(applied.result), Accepted), call
            yield crc32(str(machine.state_digest()).encode())


def test_effects_keep_their_bytes_under_protocol_8() -> None:
    for (stored_type, call, expected), actual in zip(STEPS, list(checksums()), strict=True):
        assert actual == expected, (
            f"{type(call.operations[0]).__name__} stores other bytes than in release 0.8, probably "
            f"in {stored_type}. Omit a new field from the stored form while it is empty; see "
            '"Adding a field" in docs/extend/contributing.md'
        )
