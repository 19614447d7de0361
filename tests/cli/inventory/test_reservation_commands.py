"""Tests for `distinv reserve`, `extend`, `commit`, `release`, `fulfill` and `reservations`."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import TYPE_CHECKING

import pytest
from support.cli.command_line import stocked

from distinv.cli.options import duration

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine


def reserved(shop: CommandLine, *arguments: str) -> str:
    """Create a reservation, and return its id."""
    ran = shop("reserve", *arguments, "--json")
    assert ran.status == 0
    return str(ran.json["id"])


@pytest.mark.slow
def test_reservation_is_extended_committed_and_fulfilled(shop: CommandLine) -> None:
    stocked(shop, "res-1")
    held = shop("reserve", "res-1=4", "--ttl", "2h", "--reference", "cart-1", "--json").json
    assert (held["state"], held["reference"]) == ("held", "cart-1")
    assert held["lines"] == [{"sku": "res-1", "quantity": 4, "location": "main"}]
    deadline, made = (datetime.fromisoformat(held[name]) for name in ("expires_at", "created_at"))
    assert deadline - made == timedelta(hours=2)
    level = shop("level", "res-1", "--json").json
    assert (level["on_hand"], level["reserved"], level["available"]) == (10, 4, 6)
    number = str(held["id"])
    longer = shop("extend", number, "--ttl", "1d", "--json").json
    assert datetime.fromisoformat(longer["expires_at"]) > deadline
    assert shop("commit", number, "--json").json["expires_at"] is None
    assert shop("fulfill", number, "--json").json["state"] == "fulfilled"
    assert shop("level", "res-1", "--json").json["on_hand"] == 6
    (sale,) = shop("ledger", "--reference", "cart-1", "--json").json["ledger"]
    assert (sale["kind"], sale["delta"]) == ("fulfill", -4)


@pytest.mark.slow
def test_reservation_table_has_a_row_per_sku(shop: CommandLine) -> None:
    stocked(shop, "row-1")
    stocked(shop, "row-2")
    ran = shop("reserve", "row-1=2", "row-2=3", "--reference", "order-2", "--actor", "till-7")
    head, _, *rows = [line.split() for line in ran.out.splitlines()]
    assert head[:5] == ["id", "state", "sku", "location", "quantity"]
    assert [row[1:5] for row in rows] == [
        ["held", "row-1", "main", "2"],
        ["held", "row-2", "main", "3"],
    ]
    assert all({"order-2", "till-7"} < set(row) for row in rows)


@pytest.mark.slow
def test_replayed_reserve_shows_the_current_state(shop: CommandLine) -> None:
    stocked(shop, "key-1")
    number = reserved(shop, "key-1=2", "--idempotency-key", "cart-key-1")
    shop("commit", number)
    message, _, _, row = shop(
        "reserve", "key-1=2", "--idempotency-key", "cart-key-1"
    ).out.splitlines()
    assert message.startswith("the idempotency key was already used")
    assert row.split()[:2] == [number, "committed"]


@pytest.mark.slow
def test_release_makes_units_available_again(shop: CommandLine) -> None:
    stocked(shop, "rel-1")
    number = reserved(shop, "rel-1=10")
    rejected = shop("ship", "rel-1=1")
    assert rejected.status == 1
    assert rejected.err == "distinv: 1 of 'rel-1' wanted at 'main', 0 available.\n"
    assert "released" in shop("release", number).out
    assert shop("ship", "rel-1=1").status == 0
    closed = shop("commit", number, "--json")
    assert closed.status == 1
    assert (closed.json["error"]["code"], closed.json["error"]["state"]) == (
        "reservation_closed",
        "released",
    )


@pytest.mark.slow
def test_expired_reservation_error_gives_advice(shop: CommandLine) -> None:
    stocked(shop, "exp-1")
    number = reserved(shop, "exp-1=10", "--ttl", "0.000001")
    expired = shop("commit", number, "--json")
    assert expired.status == 1
    assert expired.json["error"]["state"] == "expired"
    assert expired.err == (
        f"distinv: Reservation {number} has expired: the reserved units were released; create a "
        "new reservation.\n"
    )


@pytest.mark.slow
def test_reservations_can_be_filtered(shop: CommandLine) -> None:
    stocked(shop, "find-1")
    first = reserved(shop, "find-1=1", "--reference", "web-1")
    second = reserved(shop, "find-1=2", "--reference", "web-2")
    shop("commit", second)

    def found(*arguments: str) -> list[str]:
        listed = shop("reservations", "--sku", "find-1", *arguments, "--json").json
        return [str(each["id"]) for each in listed["reservations"]]

    assert found() == [first, second]
    assert found("--newest-first", "--limit", "1") == [second]
    assert found("--state", "committed", "--local") == [second]
    assert found("--reference", "web-1") == [first]
    assert shop("reservations", first, "--json").json["state"] == "held"
    assert "web-1" in shop("reservations", first).out
    assert "web-2" in shop("reservations", "--sku", "find-1").out


@pytest.mark.parametrize(
    ("arguments", "status", "text"),
    [
        (("reserve", "a=1", "--ttl", "soon"), 2, "'soon' is not a duration, such as"),
        (("reserve", "a=1", "--ttl", "0"), 2, "'0' is not a duration"),
        (("reserve", "a=1", "--ttl", "1000d"), 2, "at most 31622400 seconds"),
        (("reserve", "a"), 2, "not SKU=QUANTITY"),
        (("commit",), 2, "required: ID"),
        (("commit", "order-1"), 2, "'order-1' is not a whole number of at least 1"),
        (("release", "1000000"), 1, "1000000: list reservations with `distinv reservations`."),
        (("reservations", "--state", "lost"), 2, "released, expired, waiting, not 'lost'"),
    ],
)
def test_reservation_commands_report_invalid_arguments(
    shop: CommandLine, arguments: tuple[str, ...], status: int, text: str
) -> None:
    ran = shop(*arguments)
    assert ran.status == status
    assert text in ran.err.splitlines()[-1]


@pytest.mark.parametrize(
    ("text", "seconds"), [("90", 90), ("0.5", 0.5), ("90s", 90), ("15m", 900), ("2h", 7_200)]
)
def test_duration_accepts_unit_suffixes(text: str, seconds: float) -> None:
    assert duration(text) == seconds


@pytest.mark.slow
def test_reserve_fails_if_it_replays_a_released_reservation(shop: CommandLine) -> None:
    stocked(shop, "ended-1")
    order = "ended-1=1", "--idempotency-key", "ended-1"
    shop("release", reserved(shop, *order))
    again = shop("reserve", *order)
    assert again.status == 1
    assert "which is released" in again.err


@pytest.mark.slow
@pytest.mark.parametrize("command", ["release", "fulfill", "amend"])
def test_order_of_a_checkout_is_refused(shop: CommandLine, command: str) -> None:
    sku = f"managed-{command}"
    stocked(shop, sku)
    number = reserved(shop, f"{sku}=2", "--reference", f"checkout:web:{command}", "--commit")
    version = shop("reservations", number, "--json").json["version"]
    words = [command, number, *([f"{sku}=1"] if command == "amend" else [])]
    refused = shop(*words)
    assert refused.status == 1
    assert "A Checkout manages" in refused.err
    assert shop("reservations", number, "--json").json["version"] == version
