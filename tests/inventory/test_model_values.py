"""The public value classes: items, levels, pages and receipts."""

import pickle
from collections.abc import Callable
from copy import copy
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

import pytest
from attrs import asdict, evolve
from hypothesis import given
from hypothesis import strategies as st

from distinv.errors import InvalidQuantity
from distinv.model import Item, Level, Page, Receipt, datetime_of, levels_later

KILOGRAMS = Item("flour", unit="kg", scale=3)


@pytest.mark.parametrize(
    ("amount", "units"),
    [("1.25", 1250), ("1.250", 1250), ("-0.001", -1), ("0", 0), (2, 2000), ("1e2", 100_000)],
)
def test_to_units(amount: str | int, units: int) -> None:
    assert KILOGRAMS.to_units(amount) == units
    assert KILOGRAMS.to_units(Decimal(amount)) == units
    assert type(KILOGRAMS.to_units(amount)) is int


def test_converted_quantity_has_as_many_decimals_as_the_item_scale() -> None:
    assert str(KILOGRAMS.from_units(1250)) == "1.250"
    assert str(KILOGRAMS.from_units(-5)) == "-0.005"
    assert str(Item("pen").from_units(7)) == "7"


@pytest.mark.parametrize(
    "amount",
    [1.25, True, None, "0.0001", "1e-30", "1e30", "nan", "inf", "", "kg", Decimal("NaN")],
)
def test_to_units_rejects_inexact_amounts(amount: Any) -> None:
    with pytest.raises(InvalidQuantity):
        KILOGRAMS.to_units(amount)


@pytest.mark.parametrize("quantity", [1.0, True, "1"])
def test_from_units_accepts_only_ints(quantity: Any) -> None:
    with pytest.raises(InvalidQuantity):
        KILOGRAMS.from_units(quantity)


@pytest.mark.slow
@given(st.integers(-(10**12), 10**12), st.integers(0, 6))
def test_unit_conversion_round_trips(quantity: int, scale: int) -> None:
    item = Item("x", scale=scale)
    assert item.to_units(item.from_units(quantity)) == quantity


def test_level_computes_its_available_quantity() -> None:
    level = Level("A", "main", 94, 4, 10)
    assert level.available == 80
    assert "available=80" in repr(level)


def test_equality_ignores_the_seq_at_which_a_value_was_read() -> None:
    assert Level("A", "main", 1, as_of=3) == Level("A", "main", 1, as_of=9)
    assert Page((1,), None, 3) == Page((1,), None, 9)


def test_values_are_frozen_and_hashable() -> None:
    at = datetime(2010, 12, 1, tzinfo=UTC)
    assert len({Receipt(1, at), Receipt(1, at), Item("A", attributes={"x": 1})}) == 2
    with pytest.raises(AttributeError):
        Level("A", "main", 1).on_hand = 2  # type: ignore[misc]


def test_datetime_of_clamps_out_of_range_times() -> None:
    assert datetime_of(10**18).year == 9999
    assert datetime_of(-(10**18)).year == 1
    assert datetime_of(1_000_001) == datetime(1970, 1, 1, 0, 0, 1, 1, tzinfo=UTC)


def test_receipt_levels_are_built_on_first_access() -> None:
    made: list[Level] = []

    def make() -> tuple[Level, ...]:
        made.append(Level("A", "main", 3))
        return tuple(made)

    receipt = levels_later(Receipt(1, datetime_of(0)), make)
    assert (receipt.seq, made) == (1, [])
    assert receipt.levels is receipt.levels
    assert made == [Level("A", "main", 3)]


OBSERVATIONS: list[Callable[[Receipt], object]] = [
    lambda receipt: receipt,
    hash,
    repr,
    asdict,
    copy,
    lambda receipt: pickle.loads(pickle.dumps(receipt)),
    lambda receipt: evolve(receipt, replayed=True),
]


@pytest.mark.parametrize("observe", OBSERVATIONS)
def test_lazy_receipt_behaves_like_an_eager_one(observe: Callable[[Receipt], object]) -> None:
    levels = (Level("A", "main", 3),)
    receipt = Receipt(1, datetime_of(0), levels)
    assert observe(levels_later(Receipt(1, datetime_of(0)), lambda: levels)) == observe(receipt)


def test_lazy_receipt_raises_for_unknown_attributes() -> None:
    receipt: Any = levels_later(Receipt(1, datetime_of(0)), tuple)
    with pytest.raises(AttributeError, match="'Receipt' object has no attribute 'sequence'"):
        _ = receipt.sequence
