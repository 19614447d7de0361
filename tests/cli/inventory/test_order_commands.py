"""Changing orders, partial shipments, backorders, choice of locations, returns and barcodes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest
from support.cli.command_line import stocked

from distinv.cli.inventory.common import names
from distinv.cli.inventory.lines import TypedLine, parse_line

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine, Ran


def created(shop: CommandLine, *arguments: str) -> str:
    """Run a command that creates a reservation, and return the id."""
    return str(shop(*arguments, "--json").json["id"])


def cells(ran: Ran, *columns: str) -> list[list[str]]:
    """Return some columns of a table. No cell to their left may be empty."""
    head, _, *rows = [line.split() for line in ran.out.splitlines()]
    return [[row[head.index(name)] for name in columns] for row in rows]


def by_location(lines: Any, field: str = "quantity") -> dict[str, int]:
    return {line["location"]: line[field] for line in lines}


@pytest.mark.slow
def test_order_is_amended_shipped_in_part_and_cancelled(shop: CommandLine) -> None:
    stocked(shop, "life-1", 20)
    order = created(shop, "reserve", "life-1=4", "--commit")
    amended = shop("amend", order, "life-1=11")
    assert cells(amended, "state", "quantity") == [["committed", "11"]]
    assert "fulfilled" not in amended.out
    columns = "state", "quantity", "fulfilled", "open"
    assert cells(shop("fulfill", order, "life-1=7"), *columns) == [["committed", "11", "7", "4"]]
    assert cells(shop("release", order, "life-1=1"), *columns) == [["committed", "10", "7", "3"]]
    assert cells(shop("release", order), *columns) == [["released", "7", "7", "0"]]
    whole = shop("fulfill", created(shop, "reserve", "life-1=2"))
    assert cells(whole, *columns) == [["fulfilled", "2", "2", "0"]]
    shop("release", created(shop, "reserve", "life-1=1"))
    assert cells(shop("reservations", "--sku", "life-1"), *columns)[2] == ["released", *"100"]
    assert shop("available", "life-1").out == "11\n"


@pytest.mark.slow
def test_replayed_fulfill_ships_only_once(shop: CommandLine) -> None:
    stocked(shop, "once-1")
    order = created(shop, "reserve", "once-1=5")
    arguments = "fulfill", order, "once-1=2", "--idempotency-key", "parcel-1", "--json"
    assert [shop(*arguments).json["replayed"] for _ in range(2)] == [False, True]
    assert shop("level", "once-1", "--json").json["on_hand"] == 8


@pytest.mark.slow
def test_rejected_amend_gives_advice(shop: CommandLine) -> None:
    stocked(shop, "edit-1")
    order = created(shop, "reserve", "edit-1=4")
    stale = shop("amend", order, "edit-1=5", "--if-version", "1", "--json")
    assert (stale.status, stale.json["error"]["code"]) == (1, "stale_version")
    assert f"`distinv reservations {order}` shows what is open" in stale.err
    assert shop("amend", order, "edit-1=11").err == (
        "distinv: 7 of 'edit-1' wanted at 'main', 6 available. Only the increase is counted; the "
        "reservation is unchanged.\n"
    )
    assert "Use `distinv release` to cancel" in shop("amend", order, "edit-1=0").err


@pytest.mark.slow
@pytest.mark.parametrize("command", ["fulfill", "release"])
def test_excess_quantity_error_names_every_line(shop: CommandLine, command: str) -> None:
    stocked(shop, f"over-{command}")
    order = created(shop, "reserve", f"over-{command}=1")
    skus = [f"over-{command}", *(f"other-{number}" for number in range(22))]
    ran = shop(command, order, *(f"{sku}=2" for sku in skus), "--json")
    assert (ran.status, ran.json["error"]["code"]) == (1, "quantity_exceeded")
    assert [ran.err.count(f"2 of {sku!r} at 'main' requested") for sku in skus] == [1] * 23
    assert ran.err.endswith(f"`distinv reservations {order}` shows what is open.\n")


@pytest.mark.slow
def test_order_is_taken_from_the_listed_locations(shop: CommandLine) -> None:
    shop("items", "put", "far-1")
    for name in ("berlin", "hamburg"):
        shop("locations", "put", name)
    shop("receive", "far-1=10@berlin", "far-1=15@hamburg")
    both = "--locations", "berlin, hamburg", "--json"
    assert shop("available", "far-1", "--keep", "2", *both).json == {
        "sku": "far-1",
        "available": 21,
    }
    assert shop("available", "far-1", "--locations", "berlin").out == "10\n"
    assert shop("ship", "far-1=20", "--no-split", *both).status == 1
    assert shop("ship", "far-1=9", "--location", "berlin", "--keep", "2").status == 1
    split = shop("reserve", "far-1=20", "--keep", "1", *both).json
    assert by_location(split["lines"]) == {"berlin": 9, "hamburg": 11}
    part = shop("fulfill", str(split["id"]), "far-1=3@hamburg", "--json").json
    assert by_location(part["fulfilled"]) == {"hamburg": 3}
    moved = shop("amend", str(split["id"]), "far-1=2", "--location", "hamburg", "--json").json
    assert by_location(moved["lines"]) == {"hamburg": 2}
    assert by_location(shop("ship", "far-1=1", *both).json["levels"], "on_hand") == {"berlin": 9}


@pytest.mark.slow
def test_backorder_waits_for_its_goods(shop: CommandLine) -> None:
    shop("items", "put", "pre-1")
    assert "waiting" not in shop("level", "pre-1").out
    begin = str(shop("digest", "--json").json["seq"])
    order = created(shop, "backorder", "pre-1=2", "--at-most", "3")
    assert "only 1 more may be backordered" in shop("backorder", "pre-1=2", "--at-most", "3").err
    for command in ("commit", "fulfill"):
        assert "The backorder keeps waiting" in shop(command, order).err
    assert cells(shop("reservations", "--sku", "pre-1", "--state", "waiting"), "id") == [[order]]
    shop("receive", "pre-1=3")
    assert cells(shop("level", "pre-1"), "on_hand", "waiting", "available") == [["3", "2", "1"]]
    shop("fulfill", order, "pre-1=1")
    watched = shop("watch", "--after", begin, "--prefix", "pre-1", "--limit", "4")
    assert [" ".join(row.split()[3:]) for row in watched.out.splitlines()[1:]] == [
        f"backorder pre-1 main 0 0 0 reservation {order}, 2 waiting",
        "receive pre-1 main 3 3 1 2 waiting",
        f"backorder_ready reservation {order}",
        f"fulfill pre-1 main -1 2 1 reservation {order}, 1 fulfilled, 1 waiting",
    ]


@pytest.mark.slow
def test_sale_is_returned_in_parts(shop: CommandLine) -> None:
    stocked(shop, "back-1")
    shop("locations", "put", "damaged", "--not-sellable")
    sale = str(shop("ship", "back-1=5", "--json").json["seq"])

    def returned(*arguments: str) -> dict[str, int]:
        return by_location(shop("reverse", sale, *arguments, "--json").json["levels"], "on_hand")

    assert returned("back-1=1") == {"main": 6}
    assert returned("back-1=1", "--location", "damaged") == {"damaged": 1}
    assert returned("back-1=1", "--no-restock") == {"main": 6}
    excess = shop("reverse", sale, "back-1=3")
    assert excess.status == 1
    assert "3 of 'back-1' at 'main' requested, 2 left. Nothing was changed; omit" in excess.err
    assert returned() == {"main": 8}
    delivery = str(shop("receive", "back-1=1", "--json").json["seq"])
    assert "with --location or --no-restock" in shop("reverse", delivery, "--no-restock").err


@pytest.mark.slow
def test_items_are_found_by_barcode(shop: CommandLine) -> None:
    shop("items", "put", "bar-1", "--barcode", "036000291452", "--barcode", "a,b")
    shop("items", "put", "bar-2", "--barcode", "0036000291452")
    assert "036000291452, a,b" in shop("items", "put", "bar-1", "--name", "Tissues").out

    def found(code: str) -> list[str]:
        return [item["sku"] for item in shop("items", "find", code, "--json").json["items"]]

    assert found("036000291452") == ["bar-1", "bar-2"]
    assert "barcodes" not in shop("items", "put", "bar-1", "--no-barcodes").out
    assert found("036000291452") == ["bar-2"]
    assert found("a,b") == []


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (("amend", "1"), "required: SKU=QUANTITY"),
        (("fulfill",), "required: ID\n"),
        (("fulfill", "1", "a=1,25"), "or an amount such as 1.25kg"),
        (("fulfill", "1", "a=1@"), "has no location after the @"),
        (("reorder-point", "a=1@berlin"), "omit @berlin, and name the location with --location"),
        (("reserve", "a=1", "--commit", "--ttl", "1h"), "not allowed with argument --commit"),
        (("ship", "a=1", "--location", "main", "--locations", "b"), "not allowed with"),
        (("ship", "a=1", "--locations", ""), "is not a list of names"),
        (("ship", "a=1", "--locations", "a,,b"), "is not a list of names"),
        (("ship", "a=1", "--locations", "a\nb"), "is not a list of names"),
        (("ship", "a=1", "--keep", "-1"), "at least 0"),
        (("reverse", "1", "--location", "a", "--no-restock"), "not allowed with"),
        (("items", "find"), "find requires a barcode"),
        (("items", "--barcode", "1"), "run `distinv items find CODE`"),
    ],
)
def test_order_commands_report_invalid_arguments(
    shop: CommandLine, arguments: tuple[str, ...], text: str
) -> None:
    ran = shop(*arguments)
    assert ran.status == 2
    assert text in ran.err


def test_names_may_contain_the_separators() -> None:
    assert parse_line("a@b=1@c@d") == TypedLine("a@b", "1", location="c@d")
    assert names('"Berlin, Mitte", hamburg') == ["Berlin, Mitte", "hamburg"]
