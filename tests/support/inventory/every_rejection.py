"""A log of setup commands, followed by one rejected command for each rejection reason."""

from collections.abc import Iterator

from attrs import evolve

from distinv.config import Limits
from distinv.inventory.protocol.commands import (
    Adjust,
    ApplyCount,
    Command,
    Commit,
    DeleteItem,
    DeleteLocation,
    DiscardCount,
    Extend,
    Fulfill,
    LineRow,
    Metadata,
    OpenCount,
    Operation,
    PutItem,
    PutLocation,
    Receive,
    RecordCount,
    Release,
    Reserve,
    Reverse,
    SetOnHand,
    Ship,
    Transfer,
    encode_command,
    session_key,
)
from support.inventory.inventory_kit import START_US

SKU = "it's"
LIMITS = evolve(
    Limits(),
    lines_per_command=2,
    quantity_max=2**62,
    sku_chars=8,
    key_chars=40,
    note_chars=6,
    reference_chars=5,
    reason_chars=7,
    name_chars=9,
    attributes_bytes=200,
    batch_bytes=1_000,
    effects_bytes=250,
    locations_max=3,
    reservations_max=12,
    counts_max=2,
    keys_max=1,
    reservation_ttl_us=3_600_000_000,
)
_HOUR_US = 3_600_000_000
_SECOND_US = 1_000_000


def lines(*pairs: tuple[str, int], at: str | None = None) -> tuple[LineRow, ...]:
    return tuple([LineRow(sku, quantity, at) for sku, quantity in pairs])


def one(sku: str = SKU, quantity: int = 1, *, at: str | None = None) -> tuple[LineRow, ...]:
    return lines((sku, quantity), at=at)


TWO = lines((SKU, 1), ("B", 1))

ACCEPTED: tuple[Operation, ...] = (
    PutItem(SKU),  # seq 1
    PutItem("B"),
    PutItem("old", discontinued=True),
    PutLocation("back", sellable=False),
    PutLocation("full"),  # seq 5
    Receive(lines((SKU, 20), ("B", 20)), "main"),
    Receive(one(quantity=4), "back"),
    Receive(one("B", 2**62), "full"),
    Reserve(one(), "main", _SECOND_US),  # reservation 1, expires with the next entry
    Reserve(one(), "main", _HOUR_US),  # seq 10
    Fulfill(2),
    Reserve(one(), "main", _HOUR_US),
    Release(3),
    *[Reserve(TWO, "main", _HOUR_US)] * 5,  # reservations 4 to 8: ten lines, seq 14 to 18
    Reserve(one(), "main", _HOUR_US),  # reservation 9
    OpenCount("main"),  # seq 20
    ApplyCount(1),
    OpenCount("main"),
    DiscardCount(2),
    OpenCount("main"),
    RecordCount(3, lines((SKU, 0), ("B", 0))),
    OpenCount("back"),
    RecordCount(4, one("old", 0)),
    PutItem("old", scale=1),
    Receive(one("B"), "back"),  # seq 29
    Reverse(29),
)


def _rejected_by_state(character: str) -> tuple[tuple[Operation, ...], ...]:
    return (
        (Ship(one(at="back"), "main"),),
        (Ship(one(quantity=100), "main"),),
        (Ship(lines((SKU, 100), ("B", 100)), "main"),),
        (Receive(one("old"), "main"),),
        (Receive(one(character), "main"),),
        (Receive(one(), character),),
        (Receive(one("B", 2**62), "full"),),
        (SetOnHand(SKU, 5, "main", if_version=1),),
        (SetOnHand(SKU, 5, "main", if_on_hand=99),),
        (PutItem(SKU, unit="kg"),),
        (PutItem(SKU, if_version=77),),
        (DeleteItem(character),),
        (DeleteItem(SKU),),
        (PutLocation("fourth"),),
        (DeleteLocation("main"),),
        (DeleteLocation(character),),
        (DeleteLocation("back"),),
        (Reverse(999),),
        (Reverse(29),),
        (Reverse(1),),
        (Reserve(TWO, "main", _HOUR_US),),
        (Extend(99, 1),),
        (Extend(1, 1),),
        (Extend(2, 1),),
        (Extend(3, 1),),
        (OpenCount("main"),),
        (RecordCount(3, one("old")),),
        (ApplyCount(4),),
        (ApplyCount(3, release_held=True),),
        (Commit(9), ApplyCount(3)),
        (Commit(4), ApplyCount(3)),
        (ApplyCount(99),),
        (ApplyCount(1),),
        (ApplyCount(2),),
        (PutItem("B", attributes={"a": "x" * 150}), PutItem("B", attributes={"a": "y" * 150})),
    )


def _invalid_commands(character: str) -> Iterator[bytes]:
    """Yield invalid commands that a distinv client would reject before sending."""
    yield b"\xc1"
    yield bytes(LIMITS.batch_bytes + 1)
    yield encode_command(Command(()))
    yield encode_command(Command((Ship(one(), "main"),), key="k" * 41))
    yield encode_command(Command((Ship(one(), "main"),), key=session_key(1, 1)))
    for about in (
        Metadata(reason="r" * 8),
        Metadata(reference=character * 6),
        Metadata(note="n" * 100),
        Metadata(occurred=2**63),
    ):
        yield encode_command(Command((Ship(one(), "main", about),)))
    for operation in (
        Ship((), "main"),
        Ship(one() * 3, "main"),
        Ship(one(""), "main"),
        Ship(one(at="\0"), "main"),
        Ship(one(quantity=0), "main"),
        Adjust(one(quantity=0), "main"),
        SetOnHand(SKU, -1, "main", force=True),
        SetOnHand(SKU, 1, "main", if_version=-1),
        SetOnHand(SKU, 1, "main"),
        Transfer(one(), "main", "main"),
        Transfer(one(at="back"), "main", "full"),
        RecordCount(3, one(at="back")),
        PutItem(SKU, name="n" * 10),
        PutItem(SKU, unit="u" * 8),
        PutItem(SKU, unit=""),
        PutItem(SKU, scale=99),
        PutItem(SKU, attributes={"n" * 10: 1}),
        PutItem(SKU, attributes={"a": "x" * 201}),
        PutItem(SKU, attributes={"a": 2**63}),
        PutItem(SKU, attributes={"a": "x" * 150, "b": "x" * 150}),
        Reserve(one(), "main", 0),
        Extend(0, 1),
        ApplyCount(0),
        Reverse(0),
    ):
        yield encode_command(Command((operation,)))


def commands(character: str) -> Iterator[tuple[int, bytes]]:
    """Yield (time, command) pairs. `character` is a character that appears in the rejections."""
    now_us = START_US
    for operation in ACCEPTED:
        now_us += _SECOND_US
        yield now_us, encode_command(Command((operation,)))
    yield now_us, encode_command(Command((PutItem("B"),), key=f"k {character}"))
    for operations in _rejected_by_state(character):
        yield now_us, encode_command(Command(operations))
    yield now_us, encode_command(Command((PutItem(SKU),), key=f"k {character}"))
    yield now_us, encode_command(Command((PutItem(SKU),), key="another"))
    for data in _invalid_commands(character):
        yield now_us, data


ACCEPTED_COUNT = len(ACCEPTED) + 1
