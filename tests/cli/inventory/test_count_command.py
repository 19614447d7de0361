"""Tests for `distinv count`."""

from __future__ import annotations

import shlex
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from support.cli.command_line import stocked

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine


def opened(shop: CommandLine, *arguments: str) -> str:
    """Open a stocktake, and return its id."""
    ran = shop("count", "open", *arguments, "--json")
    assert ran.status == 0
    return str(ran.json["id"])


@pytest.mark.slow
def test_count_apply_preserves_sales_made_after_counting(shop: CommandLine) -> None:
    stocked(shop, "cnt-1")
    stocked(shop, "cnt-2")
    ran = shop("count", "open", "--reference", "shelf 7")
    number = ran.out.split()[1]
    assert ran.out == (
        f"stocktake {number} at main is open: distinv count record {number} SKU=COUNTED …\n"
    )
    recorded = shop("count", "record", number, "cnt-1=8", "cnt-2=0", "--json").json
    assert recorded["lines"][0].pop("counted_at").endswith("+00:00")
    assert recorded["lines"][0] == {
        "sku": "cnt-1",
        "counted": 8,
        "expected": 10,
        "variance": -2,
        "superseded": False,
        "uncertain": False,
        "left_between": 0,
        "arrived_between": 0,
    }
    assert shop("ship", "cnt-1=3").status == 0
    title, head, _, *rows = shop("count", "show", number).out.splitlines()
    assert title == f"stocktake {number} at main is open"
    assert [row.split() for row in (head, *rows)] == [
        ["sku", "expected", "counted", "variance"],
        ["cnt-1", "10", "8", "-2"],
        ["cnt-2", "10", "0", "-10"],
    ]
    applied = shop("count", "apply", number, "--json").json
    assert [level["on_hand"] for level in applied["levels"]] == [5, 0]
    assert shop("count", "show", number, "--json").json["state"] == "applied"


@pytest.mark.slow
def test_count_apply_releases_reservations_only_on_request(shop: CommandLine) -> None:
    stocked(shop, "way-1")
    held = str(shop("reserve", "way-1=10", "--json").json["id"])
    number = opened(shop)
    shop("count", "record", number, "way-1=9")
    rejected = shop("count", "apply", number, "--json")
    assert rejected.status == 1
    assert rejected.json["error"]["shortages"] == [
        {"sku": "way-1", "location": "main", "requested": 1, "available": 0}
    ]
    assert "--release-held" in rejected.err
    applied = shop("count", "apply", number, "--release-held")
    assert applied.status == 0
    assert [held, "released", "way-1"] == applied.out.splitlines()[-1].split()[:3]


@pytest.mark.slow
def test_count_apply_needs_the_side_of_an_uncertain_line(shop: CommandLine) -> None:
    stocked(shop, "side-1")
    number = opened(shop)
    shop("count", "record", number, "side-1=6")
    shop("ship", "side-1=1")
    assert "uncertain" in shop("count", "add", number, "side-1=3").out
    rejected = shop("count", "apply", number)
    assert rejected.status == 1
    assert "side-1" in rejected.err
    assert "--side SKU=counted" in rejected.err
    applied = shop("count", "apply", number, "--side", "side-1=uncounted", "--json")
    assert applied.json["levels"][0]["on_hand"] == 9


@pytest.mark.slow
def test_count_apply_never_releases_committed_reservations(shop: CommandLine) -> None:
    stocked(shop, "firm-1")
    shop("commit", str(shop("reserve", "firm-1=8", "--json").json["id"]))
    number = opened(shop)
    shop("count", "record", number, "firm-1=7")
    rejected = shop("count", "apply", number, "--release-held", "--json")
    assert rejected.status == 1
    error = rejected.json["error"]
    assert error["code"] == "count_below_committed"
    assert error["shortages"][0]["available"] == 2
    assert "recount the items" in rejected.err


@pytest.mark.slow
def test_count_list_includes_discarded_stocktakes(shop: CommandLine) -> None:
    shop("locations", "put", "cellar")
    first, second = opened(shop, "--location", "cellar"), opened(shop)
    assert shop("count", "discard", first).status == 0
    listed = shop("count", "list", "--limit", "0", "--json").json["counts"]
    assert [(str(each["id"]), each["location"], each["state"]) for each in listed[-2:]] == [
        (first, "cellar", "discarded"),
        (second, "main", "open"),
    ]
    assert "discarded" in shop("count", "list", "--limit", "0").out
    over = shop("count", "record", first, "x=1")
    assert over.status == 1
    assert f"Stocktake {first} was discarded at seq" in over.err


@pytest.mark.parametrize(
    ("arguments", "status", "text"),
    [
        (("record", "1"), 2, "required: SKU=COUNTED"),
        (("record", "a=1", "b=1"), 2, "argument ID: 'a=1' is not a whole number"),
        (("record", "1", "a=-1"), 2, "from 0 to"),
        (("record", "1", "a=some"), 2, "'some' for a is not a whole number"),
        (("show", "1000000"), 1, "1000000: list stocktakes with `distinv count list`."),
        (("open", "--location", "moon"), 1, "create it with `distinv locations put` first."),
    ],
)
def test_count_reports_invalid_arguments(
    shop: CommandLine, arguments: tuple[str, ...], status: int, text: str
) -> None:
    ran = shop("count", *arguments)
    assert ran.status == status
    assert text in ran.err.splitlines()[-1]


def test_count_lists_its_subcommands_for_an_unknown_one(shop: CommandLine) -> None:
    ran = shop("count", "close")
    assert ran.status == 2
    message = ran.err.splitlines()[-1]
    assert "invalid choice: 'close' (choose from 'open', 'record'" in message


@pytest.mark.slow
def test_count_apply_takes_the_answer_that_it_prints(shop: CommandLine, tmp_path: Path) -> None:
    shop("items", "put", "paper-1")
    note = tmp_path / "note.csv"
    note.write_text("sku,quantity\npaper-1,5\n")
    assert shop("import", str(note), "--kind", "receive").status == 0
    number = opened(shop)
    counted_at = datetime.now(UTC) - timedelta(hours=3)
    shop("count", "record", number, "paper-1=5", "--occurred-at", counted_at.isoformat())
    asked = shop("count", "apply", number, "--json")
    assert asked.status == 2
    usage = asked.json["error"]["questions"][0]["answers"][0]["usage"]
    assert usage in asked.err
    applied = shop("count", "apply", number, *shlex.split(usage), "--json")
    assert applied.json["levels"][0]["on_hand"] == 5
