"""JSON output, tables and exit statuses of the stock commands."""

from __future__ import annotations

import json
import sys
from io import BytesIO, TextIOWrapper
from typing import TYPE_CHECKING, Any, TextIO

import pytest
from support.cli.command_line import stocked

from distinv.cli.inventory.lines import TypedLine, parse_line
from distinv.cli.main import main
from distinv.client.availability import NO_SERVER_ADVICE
from distinv.errors import InvalidQuantity, InvalidRequest

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine

    from distinv.testing.processes import ServerProcesses


@pytest.mark.slow
def test_items_are_put_shown_listed_and_deleted(shop: CommandLine) -> None:
    put = shop("items", "put", "i-1", "--name", "Lantern", "--unit", "kg", "--scale", "3", "--json")
    assert put.status == 0
    item = put.json
    assert (item["sku"], item["name"], item["unit"], item["scale"]) == ("i-1", "Lantern", "kg", 3)
    assert shop("items", "put", "i-1", "--discontinued", "--json").json["discontinued"] is True
    assert shop("items", "show", "i-1", "--json").json["name"] == "Lantern"
    listed = shop("items", "--prefix", "i-", "--json").json
    assert [each["sku"] for each in listed["items"]] == ["i-1"]
    table = shop("items", "--prefix", "i-").out.splitlines()
    assert table[0].split()[:2] == ["sku", "name"]
    assert table[2].split()[:2] == ["i-1", "Lantern"]
    stale = shop("items", "delete", "i-1", "--if-version", "1", "--json")
    assert stale.status == 1
    assert stale.json["error"]["code"] == "stale_version"
    assert shop("items", "delete", "i-1", "--json").json["seq"] > item["version"]
    gone = shop("items", "show", "i-1")
    assert gone.status == 1
    assert gone.err == "distinv: There is no item 'i-1'.\n"


@pytest.mark.slow
def test_levels_listing_respects_limit_and_filters(shop: CommandLine) -> None:
    for number in range(5):
        stocked(shop, f"page-{number}")
    limited = shop("levels", "--prefix", "page-", "--limit", "3", "--json").json["levels"]
    assert [level["sku"] for level in limited] == ["page-0", "page-1", "page-2"]
    everything = shop("levels", "--prefix", "page-", "--limit", "0", "--json").json
    assert len(everything["levels"]) == 5
    assert everything["as_of"] > 0
    low = shop("levels", "--prefix", "page-", "--below", "10", "--json").json["levels"]
    assert low == []


@pytest.mark.slow
def test_stock_movements_show_up_in_levels(shop: CommandLine) -> None:
    stocked(shop, "m-1")
    shipped = shop("ship", "m-1=4", "--reference", "536365", "--reason", "sold", "--json")
    assert shipped.status == 0
    (level,) = shipped.json["levels"]
    assert (level["on_hand"], level["available"]) == (6, 6)
    assert shipped.json["replayed"] is False
    assert shop("adjust", "m-1=-1", "--json").json["levels"][0]["on_hand"] == 5
    assert shop("locations", "put", "back-room", "--json").json["sellable"] is True
    assert shop("transfer", "m-1=2", "--from", "main", "--to", "back-room").status == 0
    assert shop("level", "m-1", "--json").json["on_hand"] == 3
    assert shop("level", "m-1", "--location", "back-room", "--json").json["on_hand"] == 2
    assert "m-1  main" in shop("level", "m-1").out
    both = shop("levels", "m-1", "m-1", "--json").json["levels"]
    assert [each["on_hand"] for each in both] == [3, 3]
    names = [each["name"] for each in shop("locations", "--json").json["locations"]]
    assert {"main", "back-room"} <= set(names)
    assert shop("locations", "delete", "back-room").status == 1
    local = shop("levels", "--prefix", "m-", "--local", "--json").json["levels"]
    assert len(local) == 2


@pytest.mark.slow
def test_rejected_ship_lists_every_shortage(shop: CommandLine) -> None:
    stocked(shop, "r-1", 1)
    stocked(shop, "r-2", 2)
    rejected = shop("ship", "r-1=5", "r-2=5", "--json")
    assert rejected.status == 1
    error = rejected.json["error"]
    assert error["code"] == "insufficient_stock"
    assert error["seq"] > 0
    assert error["shortages"] == [
        {"sku": "r-1", "location": "main", "requested": 5, "available": 1},
        {"sku": "r-2", "location": "main", "requested": 5, "available": 2},
    ]
    assert rejected.err.startswith("distinv: ")
    assert rejected.err.count("\n") == 1


@pytest.mark.slow
def test_idempotency_key_takes_effect_once(shop: CommandLine) -> None:
    stocked(shop, "k-1")
    first = shop("ship", "k-1=1", "--idempotency-key", "order-77", "--json").json
    again = shop("ship", "k-1=1", "--idempotency-key", "order-77", "--json").json
    assert again["replayed"] is True
    assert again["seq"] == first["seq"]
    assert (
        "the idempotency key was already used"
        in shop("ship", "k-1=1", "--idempotency-key", "order-77").out
    )
    reused = shop("ship", "k-1=2", "--idempotency-key", "order-77", "--json")
    assert reused.status == 1
    assert reused.json["error"]["original_seq"] == first["seq"]
    assert shop("resolve", "order-77", "--json").json["seq"] == first["seq"]
    assert shop("resolve", "order-78", "--json").json == {"receipt": None}
    assert shop("resolve", "order-78").out == "the command has not been applied\n"
    unknown = shop("resolve", "s0000000000ffffff:1", "--json")
    assert unknown.status == 4
    assert unknown.json["error"]["code"] == "outcome_unknown"


@pytest.mark.slow
def test_reverse_undoes_a_command_only_once(shop: CommandLine) -> None:
    stocked(shop, "b-1")
    seq = str(shop("ship", "b-1=4", "--json").json["seq"])
    reversed_ = shop("reverse", seq, "--note", "the wrong box", "--json")
    assert reversed_.json["levels"][0]["on_hand"] == 10
    again = shop("reverse", seq)
    assert again.status == 1
    assert again.err == f"distinv: Seq {seq} was reversed at seq {reversed_.json['seq']}.\n"
    assert shop("reverse", "1000000").status == 1


@pytest.mark.slow
def test_ledger_shows_actor_and_movement(shop: CommandLine) -> None:
    stocked(shop, "l-1")
    shop("ship", "l-1=3", "--reference", "inv-1", "--actor", "till-7", "--note", "in a hurry")
    (line,) = shop("ledger", "--reference", "inv-1", "--json").json["ledger"]
    assert (line["sku"], line["delta"], line["on_hand_after"]) == ("l-1", -3, 7)
    assert (line["actor"], line["note"]) == ("till-7", "in a hurry")
    newest = shop("ledger", "--sku", "l-1", "--newest-first", "--limit", "1", "--json").json
    assert newest["ledger"][0]["seq"] == line["seq"]
    since = shop("ledger", "--since", str(line["seq"]), "--sku", "l-1", "--json").json["ledger"]
    assert since == [line]
    assert shop("ledger", "--since", "2001-01-01T00:00", "--json").json["ledger"]
    assert "inv-1" in shop("ledger", "--sku", "l-1").out


@pytest.mark.slow
def test_digest_and_status_report_the_same_digest(shop: CommandLine) -> None:
    stocked(shop, "d-1")
    digest = shop("digest", "--json").json
    assert shop("digest").out == f"{digest['digest']} at seq {digest['seq']}\n"
    (server,) = shop("status", "--digest", "--json").json["servers"]
    assert (server["digest"], server["seq"]) == (digest["digest"], digest["seq"])
    assert digest["digest"] in shop("status", "--digest").out


def test_status_computes_the_inventory_digest_only_on_request(shop: CommandLine) -> None:
    (server,) = shop("status", "--json").json["servers"]
    assert server["digest"] == ""
    assert server["state_digest"][:16] in shop("status").out


def test_status_names_the_leader(shop: CommandLine) -> None:
    status = shop("status", "--json").json
    (server,) = status["servers"]
    assert status["leader"] == "server-1"
    assert (server["name"], server["role"], server["lag"]) == ("server-1", "leader", 0)
    table = shop("status").out
    assert "leader server-1, term " in table
    assert "127.0.0.1:" in table


@pytest.mark.slow
def test_failure_to_print_is_not_reported_as_a_rejected_command(
    one_server: ServerProcesses, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Exit status 1 would wrongly suggest that the command had no effect."""

    def put(output: TextIO | None, *options: str) -> int:
        monkeypatch.setattr(sys, "stdout", output)
        return main(["items", "put", "grün", *options, *one_server.client_arguments])

    printed = BytesIO()
    output = TextIOWrapper(printed, "ascii")
    assert put(output) == 0
    assert b"\ngr\\xfcn " in printed.getvalue()
    assert put(output, "--json") == 0
    assert json.loads(printed.getvalue().splitlines()[-1])["sku"] == "grün"
    assert put(None) == 0
    sys.stdout.close()
    with open("/dev/full", "w", encoding="utf-8") as full:
        assert put(full) == 4
    assert "No space left" in capsys.readouterr().err


# --- usage errors -----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (("ship", "a=1,5"), "'1,5' for a is not a whole number"),
        (("ship", "a=" + "9" * 5_000), "is not a whole number"),
        (("ship", "a"), "not SKU=QUANTITY"),
        (("ship", "a=-1"), "-1"),
        (("items", "show"), "show requires a SKU"),
        (("locations", "put"), "put requires a name"),
        (("level", ""), "SKU"),
        (("levels", "--limit", "-1"), "at least 0"),
        (("reverse", "x"), "'x' is not a whole number of at least 1"),
        (("ledger", "--since", "yesterday"), "'yesterday' is neither a seq nor a time"),
        (("status", "--loss", "2"), "is not a probability of at least 0 and below 1"),
        (("status", "--timeout", "0"), "a number above 0"),
        (("status", "--beacon-port", "70000"), "is not a port from 1 to 65535"),
        (("status", "--servers", "192.0.2.1"), "on another machine"),
        (("status", "--key", "/nowhere/key"), "cannot read the key file"),
    ],
)
def test_stock_commands_report_invalid_arguments(
    shop: CommandLine, arguments: Any, text: str
) -> None:
    ran = shop(*arguments)
    assert ran.status == 2
    assert text in ran.err
    assert "Traceback" not in ran.err


def test_rejection_of_an_unknown_sku_includes_a_seq(shop: CommandLine) -> None:
    rejected = shop("receive", "never-seen=1", "--json")
    assert rejected.status == 1
    assert rejected.json["error"]["code"] == "unknown_item"
    assert rejected.json["error"]["seq"] > 0
    assert rejected.err == (
        "distinv: There is no item 'never-seen': create it with `distinv items put` first.\n"
    )


@pytest.mark.slow
def test_unreachable_cluster_exits_with_status_3(distinv: CommandLine) -> None:
    arguments = ("--cluster", "nobody", "--beacon-port", "11999", "--timeout", "0.1", "--json")
    for command in (
        *(("status",), ("level", "a"), ("receive", "a=1"), ("reserve", "a=1")),
        *(("count", "list"), ("watch",), ("watch", "--after", "0")),
    ):
        ran = distinv(*command, *arguments)
        assert ran.status == 3
        assert ran.json["error"]["code"] == "no_server"
        assert ran.json["error"]["retryable"] is True
        assert (
            ran.err == f"distinv: No server of the cluster 'nobody' answers. {NO_SERVER_ADVICE}\n"
        )


@pytest.mark.slow
def test_cluster_name_can_come_from_the_environment(
    distinv: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("DISTINV_CLUSTER", raising=False)
    assert "--cluster" in distinv("status").err
    monkeypatch.setenv("DISTINV_CLUSTER", "nobody")
    ran = distinv("status", "--timeout", "0.2", "--beacon-port", "11999")
    assert "'nobody'" in ran.err


def test_command_works_with_trio_and_packet_loss(shop: CommandLine) -> None:
    ran = shop("items", "put", "t-1", "--backend", "trio", "--loss", "0.2", "--seed", "1", "--json")
    assert ran.status == 0
    assert ran.json["sku"] == "t-1"


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("a=1", TypedLine("a", "1")),
        ("a=b=-2", TypedLine("a=b", "-2")),
        ("a=+3", TypedLine("a", "+3")),
    ],
)
def test_parse_line_splits_at_the_last_equals_sign(text: str, line: TypedLine) -> None:
    assert parse_line(text) == line


@pytest.mark.parametrize("text", ["a=", "a=1,5", "a=1.", "a=١", "a=1_000", "a= 1"])
def test_parse_line_requires_a_number(text: str) -> None:
    with pytest.raises(InvalidQuantity, match="is not a whole number"):
        parse_line(text)
    with pytest.raises(InvalidRequest):
        parse_line("a")


@pytest.mark.slow
def test_locations_put_reopens_a_location_only_with_sellable(shop: CommandLine) -> None:
    for flags, sellable in (
        ([], True),
        (["--not-sellable"], False),
        (["--if-missing"], False),
        ([], False),
        (["--sellable"], True),
        ([], True),
    ):
        assert shop("locations", "put", "returns", *flags, "--json").json["sellable"] == sellable


@pytest.mark.slow
def test_sellable_shows_several_items(shop: CommandLine) -> None:
    for sku in ("offer-1", "offer-2"):
        shop("items", "put", sku)
    shop("receive", "offer-1=5")
    printed = shop("sellable", "offer-1", "offer-2", "--keep", "1", "--json").json
    assert printed["sellable"] == {"offer-1": 4, "offer-2": 0}
    assert shop("sellable", "offer-1").out.split()[-2:] == ["offer-1", "5"]
