"""Argument validation in the call builders, and decoding of their results."""

from datetime import UTC, datetime
from enum import StrEnum
from typing import Any

import pytest

from distinv import errors
from distinv.api import calls, query_builders
from distinv.api.values import class_of
from distinv.errors import (
    DistinvError,
    InvalidLocation,
    InvalidQuantity,
    InvalidRequest,
    InvalidSku,
    OutcomeUnknown,
    TooManyLines,
    Unavailable,
)
from distinv.inventory.protocol.commands import decode_command_untrusted, session_key
from distinv.inventory.protocol.outcomes import Cancelled, TextRejection, Trimmed, encode_outcome
from distinv.inventory.protocol.query_results import Failure, encode_query_result
from distinv.model import Line

BUILDERS = {
    "receive": lambda lines: calls.receive(lines),
    "ship": lambda lines: calls.ship(lines),
    "purchase": lambda lines: calls.purchase(lines),
    "adjust": lambda lines: calls.adjust(lines),
    "transfer": lambda lines: calls.transfer(lines, "main", "back"),
}
every_builder = pytest.mark.parametrize("build", BUILDERS.values(), ids=BUILDERS)


class Index:
    """An object that converts losslessly to an int, like the integers of a data frame."""

    def __index__(self) -> int:
        return 3


class Sku(StrEnum):
    TEA = "tea"


@every_builder
@pytest.mark.parametrize("quantity", [0, 10**12 + 1, 1.0, True, "1", None, float("nan")])
def test_invalid_quantity_is_rejected(build: Any, quantity: Any) -> None:
    with pytest.raises(InvalidQuantity):
        build({"A": quantity})


@every_builder
def test_number_too_long_to_print_raises_invalid_quantity(build: Any) -> None:
    with pytest.raises(InvalidQuantity, match="thousands of digits"):
        build({"A": 10**5_000})


def test_only_adjust_takes_negative_quantities() -> None:
    calls.adjust({"A": -1})
    calls.adjust("A", -(10**12))
    for build in (calls.receive, calls.ship, calls.purchase):
        with pytest.raises(InvalidQuantity):
            build({"A": -1})


@every_builder
@pytest.mark.parametrize("sku", ["", "x" * 129, "a\0b", "\ud800", None, 7, b"A"])
def test_invalid_sku_is_rejected(build: Any, sku: Any) -> None:
    with pytest.raises(InvalidSku):
        build({sku: 1})


@pytest.mark.parametrize("sku", ["x" * 128, " ", "\U0001f344" * 128, "cafe\u0301", "a\nb"])
def test_unusual_text_is_a_valid_sku(sku: str) -> None:
    call = calls.receive({sku: 1})
    (operation,) = decode_command_untrusted(call.encode()).operations
    assert operation == call.operations[0]


@pytest.mark.parametrize("name", ["", "x" * 129, "a\0", "\udfff", None, 1])
def test_invalid_location_is_rejected(name: Any) -> None:
    for build in (
        lambda: calls.ship({"A": 1}, location=name),
        lambda: calls.transfer({"A": 1}, "main", name),
        lambda: calls.put_location(name),
        lambda: calls.delete_location(name),
        lambda: query_builders.level("A", name),
    ):
        with pytest.raises(InvalidLocation):
            build()
    if name is not None:  # For a delivery, None means the location of its order, or else main.
        with pytest.raises(InvalidLocation):
            calls.receive({"A": 1}, location=name)


def test_transfer_rejects_equal_locations_and_per_line_locations() -> None:
    with pytest.raises(InvalidLocation):
        calls.transfer({"A": 1}, "main", "main")
    with pytest.raises(InvalidLocation):
        calls.transfer([Line("A", 1, "main")], "main", "back")


@every_builder
@pytest.mark.parametrize("lines", [{}, [], "A", [("A",)], 5, None, b"A"])
def test_malformed_lines_are_rejected(build: Any, lines: Any) -> None:
    with pytest.raises(InvalidRequest):
        build(lines)


@every_builder
def test_too_many_lines_are_rejected(build: Any) -> None:
    build({str(number): 1 for number in range(5_000)})
    with pytest.raises(TooManyLines):
        build({str(number): 1 for number in range(5_001)})


def test_command_must_fit_into_one_log_entry() -> None:
    call = calls.receive({"\U0001f344" * 120 + str(number): 1 for number in range(5_000)})
    with pytest.raises(TooManyLines):
        call.encode()


def test_int_like_and_str_like_values_are_accepted() -> None:
    call = calls.receive({Sku.TEA: Index()})  # type: ignore[dict-item]
    (operation,) = decode_command_untrusted(call.encode()).operations
    assert operation == calls.receive({"tea": 3}).operations[0]


def test_adjust_takes_either_lines_or_sku_and_delta() -> None:
    with pytest.raises(InvalidRequest):
        calls.adjust("A")
    with pytest.raises(InvalidRequest):
        calls.adjust({"A": 1}, 1)
    with pytest.raises(InvalidQuantity):
        calls.adjust("A", 0)


@pytest.mark.parametrize(
    "options",
    [
        {"reason": "x" * 65},
        {"reason": 1},
        {"reference": "x" * 256},
        {"reference": "a\0"},
        {"note": "x" * 2_001},
        {"note": "\ud800"},
        {"occurred_at": datetime(2010, 12, 1)},
        {"occurred_at": "2010-12-01"},
        {"idempotency_key": ""},
        {"idempotency_key": "x" * 129},
        {"idempotency_key": 3},
        {"idempotency_key": session_key(4096, 1)},
    ],
)
def test_invalid_command_options_are_rejected(options: dict[str, Any]) -> None:
    with pytest.raises(InvalidRequest):
        calls.receive({"A": 1}, **options)
    with pytest.raises(InvalidRequest):
        calls.put_item("A", **options)


@pytest.mark.parametrize(
    "options",
    [
        {"name": "x" * 256},
        {"unit": "x" * 65},
        {"scale": -1},
        {"scale": 13},
        {"scale": True},
        {"attributes": [1]},
        {"attributes": {1: 1}},
        {"attributes": {"x": 1.5}},
        {"attributes": {"x": [1]}},
        {"attributes": {"x": 2**63}},
        {"attributes": {"x": "y" * 17_000}},
        {"discontinued": 1},
        {"if_version": -1},
    ],
)
def test_invalid_item_fields_are_rejected(options: dict[str, Any]) -> None:
    with pytest.raises(InvalidRequest):
        calls.put_item("A", **options)


@pytest.mark.parametrize("limit", [0, -1, 1_001, True, 1.0, None])
def test_invalid_page_limit_is_rejected(limit: Any) -> None:
    for build in (query_builders.list_items, query_builders.list_levels, query_builders.ledger):
        with pytest.raises(InvalidRequest):
            build(limit=limit)


def test_invalid_query_arguments_are_rejected() -> None:
    with pytest.raises(InvalidSku):
        query_builders.level("")
    with pytest.raises(InvalidSku):
        query_builders.levels(["A", ""])
    with pytest.raises(InvalidRequest):
        query_builders.levels([("A", "main", "x")])  # type: ignore[list-item]
    with pytest.raises(TooManyLines):
        query_builders.levels([str(number) for number in range(5_001)])
    with pytest.raises(InvalidRequest):
        query_builders.ledger(since=datetime(2010, 12, 1))
    with pytest.raises(InvalidRequest):
        query_builders.ledger(after="A")
    with pytest.raises(InvalidRequest):
        query_builders.list_items(after=(1, 2))
    query_builders.ledger(since=datetime(2010, 12, 1, tzinfo=UTC), after=(3, 1))


# --- results ----------------------------------------------------------------------------------


def test_rejection_raises_the_error_class_of_its_code() -> None:
    call = calls.receive({"A": 1})
    kinds = [value for value in vars(errors).values() if isinstance(value, type)]
    ordered = (errors.InvalidRequest, errors.NotFound, errors.Rejected)
    for kind in kinds:
        if issubclass(kind, ordered) and kind is not errors.AnswerNeeded:  # It has no own code.
            rejected = encode_outcome(TextRejection(7, 0, kind.code, "because"))
            with pytest.raises(kind, match="because") as caught:
                call.value(rejected)
            assert type(caught.value) is kind
            assert caught.value.seq == 7
            assert class_of(kind.code) is kind


def test_unknown_error_code_raises_a_generic_rejection() -> None:
    with pytest.raises(errors.Rejected, match="later"):
        calls.receive({"A": 1}).value(
            encode_outcome(TextRejection(7, 0, "from_the_future", "later"))
        )


def test_trimmed_outcome_keeps_seq_and_code() -> None:
    trimmed = encode_outcome(Trimmed(9, 0, "", True))
    receipt = calls.receive({"A": 1}).value(trimmed, "k")
    assert (receipt.seq, receipt.levels, receipt.replayed) == (9, (), True)
    assert receipt.idempotency_key == "k"
    with pytest.raises(OutcomeUnknown) as caught:
        calls.put_item("A").value(trimmed, "k")
    assert (caught.value.seq, caught.value.idempotency_key) == (9, "k")
    with pytest.raises(errors.InsufficientStock) as short:
        calls.ship({"A": 1}).value(encode_outcome(Trimmed(9, 0, "insufficient_stock")))
    assert short.value.shortages == ()


def test_cancelled_command_raises_unavailable() -> None:
    with pytest.raises(Unavailable):
        calls.receive({"A": 1}).value(encode_outcome(Cancelled(0)))


def test_invalid_or_failed_response_raises() -> None:
    with pytest.raises(DistinvError):
        calls.receive({"A": 1}).value(b"\xc1")
    with pytest.raises(DistinvError):
        query_builders.level("A").value(b"")
    with pytest.raises(errors.UnknownItem):
        query_builders.level("A").value(encode_query_result(Failure(3, "unknown_item", "no")))


def test_unreadable_reply_is_an_unknown_outcome_and_not_a_refusal():
    with pytest.raises(OutcomeUnknown) as raised:
        calls.ship({"MUG": 1}, idempotency_key="order-1").value(b"\xc1")
    assert raised.value.idempotency_key == "order-1"
