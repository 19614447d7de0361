"""The last release's interface still holds; and the check notices each way of breaking it."""

from __future__ import annotations

import inspect

import pytest
from public_api import LISTING, accepts, broken_promises, entries, make_listing


def test_everything_released_is_still_there() -> None:
    released = entries(LISTING.read_text("utf-8"))
    assert len(released) > 1_000
    assert broken_promises(released) == []


def test_a_new_listing_holds_and_keeps_deprecated_names() -> None:
    listing = entries(make_listing("distinv.inventory.calls.MAIN\ndistinv.Removed\n"))
    assert broken_promises(listing) == []
    assert "distinv.inventory.calls.MAIN" in listing
    assert "distinv.Removed" not in listing
    (ship,) = (line for line in listing if line.startswith("distinv.InventoryClient.ship("))
    assert "idempotency_key=..." in ship


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("distinv.Warehouse", "distinv.Warehouse is gone"),
        ("distinv.warehouse.open()", "distinv.warehouse.open is gone"),
        ("distinv.InventoryClient.burn(lines)", "distinv.InventoryClient.burn is gone"),
        ("distinv.InventoryClient.ship(lines, *, colour=...)", "has become"),
        ("distinv.Level: colour on_hand", "distinv.Level.colour is gone"),
        ("$ distinv burn: --json", "$ distinv burn is gone"),
        ("$ distinv items: --cluster! put paint", "$ distinv items: paint is gone"),
        ("$ distinv transfer: --cluster! --from! --to", "--to has become required"),
        ("GET /colours:", "GET /colours is gone"),
        ("GET /items: colour limit", "GET /items: colour is gone"),
        ("schema Level: colour", "schema Level: colour is gone"),
    ],
)
def test_a_broken_promise_is_reported(line: str, problem: str) -> None:
    (reported,) = broken_promises([line])
    assert problem in reported


@pytest.mark.parametrize(
    ("old", "new", "compatible"),
    [
        ("a, b=0, *, c=0", "a, b=0, d=0, *, e=0, c=0", True),
        ("a, *, b", "a=0, b=0", True),
        ("a, /, b", "renamed, /, b", True),
        ("a, *, b=0", "*args, **options", True),
        ("*args, **options", "*more, **named", True),
        ("a, b", "b, a", False),
        ("a", "renamed", False),
        ("a", "a, /", False),
        ("a, b", "a, *, b", False),
        ("a=0", "a", False),
        ("a", "a, *, b", False),
        ("a, *, b=0", "a", False),
        ("a, **options", "a", False),
    ],
)
def test_compatibility_of_signatures(old: str, new: str, compatible: bool) -> None:
    before, after = (inspect.signature(eval(f"lambda {each}: None")) for each in (old, new))
    assert accepts(after, before) is compatible
