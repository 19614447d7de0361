"""Decoding of commands and queries. Invalid input may raise only InvalidRequest."""

from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from distinv.api import calls, query_builders
from distinv.config import Limits
from distinv.errors import (
    InvalidLocation,
    InvalidQuantity,
    InvalidRequest,
    InvalidSku,
    TooManyLines,
)
from distinv.inventory.protocol.commands import (
    SetOnHand,
    decode_command_untrusted,
    parse_session_key,
    session_key,
)
from distinv.inventory.protocol.hashes import payload_hash
from distinv.inventory.protocol.outcomes import decode_outcome
from distinv.inventory.protocol.queries import decode_query_untrusted
from distinv.inventory.protocol.query_results import decode_query_result
from distinv.model import Line

SAMPLES: list[calls.Call[Any]] = [
    calls.put_item("A", name="x", attributes={"k": 1}),
    calls.delete_item("A", if_version=3),
    calls.put_location("back"),
    calls.delete_location("back"),
    calls.receive([Line("A", 1), Line("B", 2, "back")], reference="PO", note="n"),
    calls.ship({"A": 1}, idempotency_key="k"),
    calls.adjust({"A": -1}),
    calls.set_on_hand("A", 1, if_on_hand=0),
    calls.transfer({"A": 1}, "main", "back"),
    calls.execute([calls.receive({"A": 1}), calls.ship({"A": 1})]),
]
QUERIES: list[calls.Ask[Any]] = [
    query_builders.level("A"),
    query_builders.get_item("A"),
    query_builders.list_items("A", "AB", 5),
    query_builders.list_locations(),
    query_builders.list_levels("A", "main", 3, ("A", "main"), 5),
    query_builders.available("A", locations=["main"]),
    query_builders.ledger(sku="A", since=3, after=(4, 0)),
    query_builders.resolve("k"),
    query_builders.digest(),
]
ENCODED = [call.encode() for call in SAMPLES] + [ask.encode() for ask in QUERIES]


@pytest.mark.parametrize("call", SAMPLES)
def test_command_encoding_round_trips(call: calls.Call[Any]) -> None:
    command = decode_command_untrusted(call.encode())
    assert command.operations == call.operations
    assert command.key == (call.idempotency_key or "")


@pytest.mark.parametrize("ask", QUERIES)
def test_query_encoding_round_trips(ask: calls.Ask[Any]) -> None:
    assert decode_query_untrusted(ask.encode()) == ask.query


@pytest.mark.slow
@settings(max_examples=300)
@given(st.binary(max_size=60))
def test_random_bytes_raise_only_invalid_request(data: bytes) -> None:
    for decode in (
        decode_command_untrusted,
        decode_query_untrusted,
        decode_outcome,
        decode_query_result,
    ):
        try:
            decode(data)
        except InvalidRequest:
            pass


@pytest.mark.slow
@settings(max_examples=300)
@given(st.data())
def test_damaged_encoding_raises_only_invalid_request(data: st.DataObject) -> None:
    """Data with changed, missing or inserted bytes either decodes or raises InvalidRequest."""
    sample = data.draw(st.sampled_from(ENCODED))
    at = data.draw(st.integers(0, len(sample) - 1))
    damaged = data.draw(
        st.sampled_from(
            [
                sample[:at],
                sample[:at] + data.draw(st.binary(min_size=1, max_size=3)) + sample[at:],
                sample[:at] + data.draw(st.binary(min_size=1, max_size=1)) + sample[at + 1 :],
            ]
        )
    )
    for decode in (decode_command_untrusted, decode_query_untrusted):
        try:
            decode(damaged)
        except InvalidRequest:
            pass


NESTED = b"\x91" * 100_000


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\xc1",
        NESTED,
        b"\x92\x91\x94\x05\x91\x93\xa1A\x01\xc0\xa4main" + NESTED,
        b"\x92\x91\x95\x05\x91\x93\xa1A\x01\xc0\xa4main\x94\xa0\xa0\xa0\xc0" + NESTED,
        b"\xdd\xff\xff\xff\xff",
        msgspec.msgpack.encode([[[99, "A"]], ""]),
        msgspec.msgpack.encode([[], ""]),
    ],
)
def test_malformed_command_is_rejected(data: bytes) -> None:
    """The decoder must not descend into deep nesting, as the available stack depth varies."""
    with pytest.raises(InvalidRequest) as caught:
        decode_command_untrusted(data)
    assert type(caught.value) is InvalidRequest


ABOUT = ["", "", "", None]


@pytest.mark.parametrize(
    ("lines", "error"),
    [
        ([["A", 0, None]], InvalidQuantity),
        ([["A", -1, None]], InvalidQuantity),
        ([["A", 2**64 - 1, None]], InvalidQuantity),
        ([["A", 1.5, None]], InvalidRequest),
        ([["A", True, None]], InvalidRequest),
        ([["", 1, None]], InvalidSku),
        ([["\0", 1, None]], InvalidSku),
        ([["A" * 129, 1, None]], InvalidSku),
        ([["A", 1, ""]], InvalidLocation),
        ([], InvalidRequest),
        ([["A", 1, None]] * 5_001, TooManyLines),
    ],
)
def test_decoder_rejects_invalid_lines(lines: list[Any], error: type[Exception]) -> None:
    """An invalid line among many valid lines is also found, and gets the same message."""
    many = [["B", 1, None]] * 9
    messages = set()
    for all_lines in (lines, [*many, *lines], [*lines, *many]) if lines else ([],):
        data = msgspec.msgpack.encode([[[5, all_lines, "main", ABOUT]], ""])
        with pytest.raises(error) as caught:
            decode_command_untrusted(data)
        messages.add(str(caught.value).partition(", not")[0])
    assert len(messages) == 1


def test_lone_surrogate_is_rejected_by_the_decoder() -> None:
    data = msgspec.msgpack.encode([[[5, [["???", 1, None]], "main", ABOUT]], ""])
    with pytest.raises(InvalidRequest):
        decode_command_untrusted(data.replace(b"???", b"\xed\xa0\x80"))


def test_command_size_is_limited() -> None:
    with pytest.raises(TooManyLines):
        decode_command_untrusted(bytes(2_000), Limits(batch_bytes=1_000))


# --- keys -------------------------------------------------------------------------------------


@pytest.mark.slow
@given(st.integers(0, 2**64 - 1), st.integers(0, 2**60))
def test_session_key_round_trips(session: int, number: int) -> None:
    assert parse_session_key(session_key(session, number)) == (session, number)


@pytest.mark.parametrize(
    "key",
    [
        "",
        ":",
        "s:1",
        "12:34",
        "import:7",
        "s" + "0" * 16,
        "s" + "0" * 16 + ":x",
        "s" + "0" * 16 + ":²",
        "S" + "0" * 16 + ":1",
        "s" + "F" * 16 + ":1",
    ],
)
def test_parse_session_key_returns_none_for_other_keys(key: str) -> None:
    assert parse_session_key(key) is None


PAYLOADS = [
    (calls.ship({"A": 1}), "f2534d75a0b2eb4b0a16084de3fe592e"),
    (
        calls.ship({"B": 2, "A": 1}, location="back", reason="sold", reference="7"),
        "33203f0e5051f33ed904e6a65d40172b",
    ),
    (calls.transfer({"A": 1}, "main", "back"), "217f094ae6f4cf843eecc554a3d583f2"),
    (calls.reserve({"A": 1, "B": 2}, ttl=60), "461e80f4514b029551f28f1fb84b5eb5"),
    (
        calls.put_item("A", name="Mug", attributes={"b": 1, "a": "x"}),
        "89385ab74b4e4f990e4a64256a04005c",
    ),
    (
        calls.together([SetOnHand("A", 1, "main", if_on_hand=1)], None),
        "c5addf4a6c543ee1328843ff3e047a52",
    ),
    (
        calls.execute([calls.receive({"A": 1}), calls.adjust({"A": -1})]),
        "d696d800dd7f762c1824fa84385b6cc4",
    ),
]


def hash_of(call: calls.Call[Any]) -> bytes:
    return payload_hash(decode_command_untrusted(call.encode()))


def test_payload_hash_ignores_line_order_splits_and_note() -> None:
    first = calls.ship([Line("A", 1), Line("B", 2), Line("A", 1, "main")], note="x")
    assert hash_of(first) == hash_of(calls.ship({"B": 2, "A": 2}, note="y"))
    elsewhere = calls.ship([Line("A", 2, "back"), Line("B", 2, "back")])
    assert hash_of(elsewhere) == hash_of(calls.ship({"B": 2, "A": 2}, location="back"))


@pytest.mark.parametrize(("call", "stored"), PAYLOADS)
def test_payload_hash_is_stable_across_releases(call: calls.Call[Any], stored: str) -> None:
    """If the hash changed, a retry after an upgrade would be rejected."""
    assert hash_of(call).hex() == stored


def test_payload_hash_differs_for_different_commands() -> None:
    different = [
        calls.ship({"A": 1}),
        calls.ship({"A": 2}),
        calls.ship({"B": 1}),
        calls.ship({"A": 1}, location="back"),
        calls.ship({"A": 1}, reason="sold"),
        calls.ship({"A": 1}, reference="1"),
        calls.receive({"A": 1}),
        calls.adjust({"A": 1}),
        calls.transfer({"A": 1}, "main", "back"),
        calls.transfer({"A": 1}, "main", "other"),
        calls.transfer({"A": 1}, "back", "main"),
        calls.set_on_hand("A", 1, force=True),
        calls.set_on_hand("A", 1, if_on_hand=1),
        calls.set_on_hand("A", 1, if_version=1),
        calls.put_item("A"),
        calls.put_item("A", name=""),
        calls.put_item("A", attributes={"x": 1}),
        calls.put_item("A", attributes={"x": 1, "a": 1}),
        calls.delete_item("A"),
        calls.put_location("A"),
        calls.put_location("A", sellable=False),
        calls.delete_location("A"),
        calls.execute([calls.ship({"A": 1}), calls.ship({"A": 1})]),
    ]
    assert len({hash_of(call) for call in different}) == len(different)
