"""Movements that are entered after a count, and stocktakes that overlap or are incomplete."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from support.cli.command_line import stocked

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine

EARLIER = "--occurred-at", "2020-01-31T08:00"


def recorded(shop: CommandLine, *lines: str) -> str:
    """Open a stocktake, record the lines, and return its id."""
    number = str(shop("count", "open", "--json").json["id"])
    assert shop("count", "record", number, *lines).status == 0
    return number


def on_hand(shop: CommandLine, sku: str) -> int:
    return int(shop("level", sku, "--json").json["on_hand"])


@pytest.mark.slow
def test_late_movement_is_reported_as_already_counted(shop: CommandLine) -> None:
    stocked(shop, "late-1")
    order = str(shop("reserve", "late-1=2", "--json").json["id"])
    mistake = str(shop("adjust", "late-1=3", "--json").json["seq"])
    shop("count", "apply", recorded(shop, "late-1=56"))
    for change, arguments in (
        ("+56", ("receive", "late-1=56", *EARLIER)),
        ("-4", ("ship", "late-1=4", *EARLIER)),
        ("-1", ("fulfill", order, "late-1=1", *EARLIER)),
    ):
        assert shop(*arguments).out.splitlines()[-1] == (
            f"already counted: {change} of late-1 at main happened before the last count, so "
            "on_hand is unchanged"
        )
    assert "already counted: -3 of late-1 at main is offset" in shop("reverse", mistake).out
    assert shop("fulfill", order, *EARLIER, "--json").json["already_counted"] == [
        {"sku": "late-1", "quantity": -1, "location": "main"}
    ]
    assert on_hand(shop, "late-1") == 56
    assert "already counted" not in shop("receive", "late-1=1", *EARLIER, "--late", "apply").out
    assert on_hand(shop, "late-1") == 57
    assert "2020-01-31 08:00:00" in shop("ledger", "--sku", "late-1").out


@pytest.mark.slow
def test_movement_after_a_backdated_count_changes_the_stock(shop: CommandLine) -> None:
    stocked(shop, "dated-1")
    shop("count", "apply", recorded(shop, "dated-1=8", *EARLIER))
    shop("ship", "dated-1=1", "--occurred-at", "2020-01-31T09:00")
    assert on_hand(shop, "dated-1") == 8 - 1 + 10, "the delivery also followed the count"


@pytest.mark.parametrize("text", ["2020-01-31", "20200131", "noon", "0001-01-01T00:00+23:00"])
def test_occurred_at_requires_a_time_of_day(shop: CommandLine, text: str) -> None:
    ran = shop("receive", "a=1", "--occurred-at", text)
    assert ran.status == 2
    assert "is not a date with a time of day" in ran.err


@pytest.mark.slow
def test_superseded_line_is_marked_and_skipped(shop: CommandLine) -> None:
    stocked(shop, "twice-1")
    shop("count", "apply", recorded(shop, "twice-1=13"))
    first = recorded(shop, "twice-1=12", *EARLIER)
    _, head, _, row = shop("count", "show", first).out.splitlines()
    assert (head.split()[-1], row.split()[-1]) == ("superseded", "yes")
    assert shop("count", "apply", first).out.splitlines()[-1] == (
        "superseded: the count of 12 for twice-1 was skipped, because its stock has been counted "
        "or set since"
    )
    assert on_hand(shop, "twice-1") == 13


@pytest.mark.slow
def test_lines_are_added_to_removed_and_listed_as_uncounted(shop: CommandLine) -> None:
    stocked(shop, "shelf-1")
    stocked(shop, "shelf-2")
    number = recorded(shop, "shelf-1=4", "shelf-2=1")
    assert shop("count", "add", number, "shelf-1=5", "--json").json["lines"][0]["counted"] == 9
    assert shop("count", "remove", number, "shelf-2").status == 0
    assert "has no line for 'shelf-2'" in shop("count", "remove", number, "shelf-2").err
    left = shop("count", "uncounted", number, "--prefix", "shelf-", "--json").json["levels"]
    assert [level["sku"] for level in left] == ["shelf-2"]
    shop("count", "apply", number)
    assert (on_hand(shop, "shelf-1"), on_hand(shop, "shelf-2")) == (9, 10)
    second = str(shop("count", "open", "--json").json["id"])
    left = shop("count", "uncounted", second, "--prefix=shelf-", "--since=2020-01-31", "--json")
    assert [level["sku"] for level in left.json["levels"]] == ["shelf-2"]


@pytest.mark.slow
def test_stocktake_below_zero_does_not_blame_reservations(shop: CommandLine) -> None:
    stocked(shop, "zero-1")
    stocked(shop, "zero-2")
    number = recorded(shop, "zero-1=2", "zero-2=2")
    shop("ship", "zero-1=5", "zero-2=5")
    ran = shop("count", "apply", number)
    assert ran.status == 1
    assert ran.err.endswith("`distinv count remove`. The same applies to 'zero-2'.\n")
    assert not any(word in ran.err for word in ("reserv", "commit", "release"))
    shop("count", "discard", number)
