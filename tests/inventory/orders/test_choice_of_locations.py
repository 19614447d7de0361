"""Orders that choose among locations, and safety stock."""

from typing import Any

import pytest
from support.inventory.inventory_kit import CheckedStore, open_shop
from support.prepared_stores import prepared

from distinv import (
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidRequest,
    Line,
    UnknownLocation,
    calls,
)
from distinv.credentials import make_claims
from distinv.inventory.protocol.commands import Command

BOTH = ["berlin", "hamburg"]


def open_chain(shop: CheckedStore) -> None:
    """Berlin has 10 of A and 2 of B. Hamburg has 15 of A and 1 of C."""
    open_shop(shop)
    for name, stock in zip(BOTH, ({"A": 10, "B": 2}, {"A": 15, "C": 1}), strict=True):
        shop.put_location(name)
        shop.receive(stock, location=name)


@pytest.fixture
def chain(store: CheckedStore) -> CheckedStore:
    return prepared(store, open_chain)


@pytest.fixture(params=["reserve", "ship", "purchase", "hold"])
def take(request: pytest.FixtureRequest, chain: CheckedStore) -> Any:
    """A function that places an order, and returns the units that it took from each level."""

    def order(lines: Any, **options: Any) -> dict[str, int]:
        before = chain.stock()
        result = getattr(chain, request.param)(lines, **options)
        if request.param == "hold":
            with result:
                pass
        return {
            " ".join(key): taken
            for key, level in chain.stock().items()
            if (taken := before[key].available - level.available)
        }

    return order


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lines", "options", "expected"),
    [
        ({"A": 10}, {}, {"A berlin": 10}),
        ({"A": 13}, {}, {"A hamburg": 13}),
        ({"A": 13}, {"split": False}, {"A hamburg": 13}),
        ({"A": 20}, {}, {"A berlin": 10, "A hamburg": 10}),
        ({"A": 20}, {"locations": BOTH[::-1]}, {"A berlin": 5, "A hamburg": 15}),
        ({"A": 1, "C": 1}, {}, {"A hamburg": 1, "C hamburg": 1}),
        ({"A": 1, "B": 1, "C": 1}, {}, {"A berlin": 1, "B berlin": 1, "C hamburg": 1}),
        ([Line("A", 6), Line("A", 6)], {}, {"A hamburg": 12}),
        ([Line("A", 6, "berlin"), Line("A", 6)], {}, {"A berlin": 6, "A hamburg": 6}),
        ({"A": 9}, {"keep": 2}, {"A hamburg": 9}),
        ({"A": 21}, {"keep": 2}, {"A berlin": 8, "A hamburg": 13}),
        ({"A": 8}, {"keep": 2, "locations": None}, {"A main": 8}),
    ],
)
def test_order_takes_the_first_location_that_has_all_or_else_is_split(
    take: Any, lines: Any, options: dict[str, Any], expected: dict[str, int]
) -> None:
    assert take(lines, **{"locations": BOTH} | options) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("quantity", "options", "available"),
    [
        (26, {}, 25),
        (26, {"locations": BOTH * 2}, 25),
        (22, {"keep": 2}, 21),
        (4, {"keep": 12}, 3),
        (20, {"split": False}, 15),
        (9, {"keep": 2, "locations": None}, 8),
    ],
)
def test_shortage_names_what_the_order_could_have_had(
    take: Any, quantity: int, options: dict[str, Any], available: int
) -> None:
    with pytest.raises(InsufficientStock, match=f"{available} available") as rejection:
        take({"A": quantity}, **{"locations": BOTH} | options)
    (shortage,) = rejection.value.shortages
    assert (shortage.sku, shortage.requested, shortage.available) == ("A", quantity, available)


@pytest.mark.slow
def test_location_that_is_not_sellable_is_skipped(chain: CheckedStore, take: Any) -> None:
    chain.put_location("berlin", sellable=False)
    assert take({"A": 1}, locations=BOTH) == {"A hamburg": 1}
    with pytest.raises(InsufficientStock):
        take({"A": 1}, locations=["berlin"])


@pytest.mark.slow
def test_available_leaves_the_safety_stock_of_each_level(chain: CheckedStore) -> None:
    assert [chain.available("A", locations=BOTH, keep=keep) for keep in (0, 2, 12)] == [25, 21, 3]
    assert chain.available("A", keep=2) == 29


def test_misspelled_location_is_rejected_even_if_it_is_not_needed(chain: CheckedStore) -> None:
    with pytest.raises(UnknownLocation):
        chain.ship({"A": 1}, locations=["berlin", "hambrug"])


@pytest.mark.parametrize(
    "options",
    [
        {"locations": []},
        {"locations": "berlin"},
        {"locations": BOTH, "location": "back"},
        {"keep": -1},
        {"keep": 1.5},
    ],
)
def test_invalid_choice_is_rejected_before_it_is_sent(options: dict[str, Any]) -> None:
    with pytest.raises(InvalidRequest):
        calls.reserve({"A": 1}, **options)


@pytest.mark.parametrize("build", [calls.reserve, calls.ship])
def test_credential_must_allow_every_listed_location(chain: CheckedStore, build: Any) -> None:
    command = Command(build({"A": 1}, locations=BOTH).operations)
    check = chain.machine.check_command_access
    assert "not at hamburg" in check(command, make_claims("till", "sell", locations=["berlin"]))
    assert check(command, make_claims("till", "sell", locations=BOTH)) == ""


@pytest.mark.slow
def test_replay_returns_the_first_allocation(chain: CheckedStore) -> None:
    order = chain.reserve({"A": 11}, locations=BOTH, idempotency_key="order")
    sale = chain.ship({"A": 12}, locations=BOTH, idempotency_key="sale")
    chain.receive({"A": 100}, location="berlin")
    assert chain.reserve({"A": 11}, locations=BOTH, idempotency_key="order").lines == order.lines
    assert chain.ship({"A": 12}, locations=BOTH, idempotency_key="sale").levels == sale.levels
    for other in ({"locations": BOTH[::-1]}, {"keep": 1}, {"split": False}):
        with pytest.raises(IdempotencyKeyReused):
            chain.ship({"A": 12}, idempotency_key="sale", **{"locations": BOTH} | other)


def test_split_order_is_shipped_one_location_at_a_time(chain: CheckedStore) -> None:
    order = chain.reserve({"A": 20}, locations=BOTH, commit=True)
    order = chain.fulfill(order, Line("A", 10, "hamburg"))
    assert (order.lines, order.fulfilled) == (
        (Line("A", 10, "berlin"),),
        (Line("A", 10, "hamburg"),),
    )
