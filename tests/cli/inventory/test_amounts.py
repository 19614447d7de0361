"""People see amounts in the item's unit, and programs get integers."""

import sys

import pytest

from distinv import Unavailable


@pytest.fixture
def flour(shop, request):
    sku = "KG-" + request.node.name[-30:]
    assert shop("items", "put", sku, "--unit", "kg", "--scale", "3").status == 0
    return sku


@pytest.fixture
def on_terminal(shop, monkeypatch):
    def run(*words):
        with monkeypatch.context() as patch:
            patch.setattr(sys.stdout, "isatty", lambda: True)
            ran = shop(*words)
        assert ran.status == 0, ran.err
        return ran.out

    return run


@pytest.mark.slow
def test_redirected_output_has_integers_and_the_amounts_are_notes(shop, flour):
    received = shop("receive", f"{flour}=0.025")
    assert received.out.splitlines()[-1].split()[:-1] == [flour, "main", "25", "0", "0", "25"]
    assert "on_hand 0.025 kg" in received.err
    available = shop("available", flour)
    assert available.out == "25\n"
    assert "0.025 kg" in available.err
    assert "0.026 kg" in shop("ship", f"{flour}=0.026").err
    assert shop("receive", f"{flour}=0.025", "--json").err == ""


@pytest.mark.slow
def test_terminal_shows_amounts(shop, flour, on_terminal):
    before = shop("reorder-point", f"{flour}=0.05", "--json").json["seq"]
    count = shop("count", "open", "--json").json["id"]
    for command in (
        f"receive {flour}=0.025 --idempotency-key {flour}",
        f"resolve {flour}",
        f"level {flour} --local",
        f"levels {flour}",
        f"levels --prefix {flour}",
        f"available {flour}",
        f"sellable {flour}",
        f"low-stock --prefix {flour}",
        f"ledger --sku {flour}",
        f"watch --after {before} --kind receive --limit 1",
        f"count uncounted {count} --prefix {flour}",
        f"count record {count} {flour}=0.025",
        f"count show {count}",
        f"reserve {flour}=0.025 --commit",
        f"reservations --sku {flour}",
    ):
        assert "0.025 kg" in on_terminal(*command.split()), command
    shop("count", "discard", str(count))
    shop("reorder-point", f"{flour}=none")


@pytest.mark.slow
@pytest.mark.parametrize("single_items", [0, 200])
def test_past_amounts_have_the_unit_of_their_time(
    shop, flour, on_terminal, monkeypatch, single_items
):
    monkeypatch.setattr("distinv.cli.inventory.units._SINGLE_ITEMS_MAX", single_items)
    seq = str(shop("receive", f"{flour}=0.025", "--json").json["seq"])
    held = str(shop("reserve", f"{flour}=0.025", "--json").json["id"])
    assert "0.025 kg" in on_terminal("fulfill", held)
    for change in ("put", flour, "--unit", "bag", "--scale", "0"), ("delete", flour):
        assert shop("items", *change).status == 0
        assert "-0.025 kg" in on_terminal("ledger", "--sku", flour)
        assert "0.025 kg" in on_terminal("levels", "--prefix", flour, "--at", seq)
        assert "0.025 kg" in on_terminal("reservations", held)


def test_failed_lookup_of_units_does_not_fail_the_booking(shop, flour, monkeypatch):
    def fail(*_, **__):
        raise Unavailable

    monkeypatch.setattr("distinv.api.query_builders.get_item", fail)
    assert shop("receive", f"{flour}=25").status == 3
    received = shop("receive", f"{flour}=25", "--smallest-unit")
    assert (received.status, received.err) == (0, "")
    assert flour in received.out


@pytest.mark.slow
def test_bare_number_is_refused_for_an_item_with_decimals(shop, flour):
    shop("receive", f"{flour}=100kg")
    held = shop("reserve", f"{flour}=30kg", "--json").json["id"]
    sale = shop("ship", f"{flour}=30kg", "--json").json["seq"]
    for command in (
        *("receive", "ship", "adjust", "reserve", "backorder", "reorder-point", "count add 1"),
        *(f"amend {held}", f"release {held}", f"fulfill {held}", f"reverse {sale}"),
        *("count record 1", "transfer --from main --to annex"),
    ):
        ran = shop(*command.split(), f"{flour}=25")
        assert ran.status == 2, command
        assert f"{flour}=25.0 for 25 kg, or pass --smallest-unit for 0.025 kg" in ran.err
    assert shop("available", flour).out == "40000\n"


@pytest.mark.slow
def test_amount_is_converted_to_the_smallest_unit(shop, flour):
    def added(amount, *options):
        before = int(shop("available", flour).out)
        ran = shop("adjust", f"{flour}={amount}", *options)
        return ran.err if ran.status else int(shop("available", flour).out) - before

    assert [added(each) for each in ("25kg", "25.0", "1.25 kg@main", "-0.5")] == [
        25_000,
        25_000,
        1_250,
        -500,
    ]
    assert added("25", "--smallest-unit") == 25
    assert "whole number" in added("25kg", "--smallest-unit")
    assert "is 'kg', not 'g'" in added("25g")
    assert "decimal places" in added("0.0001")
    assert "--keep is in the smallest unit" in shop("ship", f"{flour}=1kg", "--keep", "2").err
    assert shop("reorder-point", f"{flour}=0").status == 0
    assert shop("reorder-point", f"{flour}=none").status == 0
    assert shop("receive", "no-such-flour=1kg").status == 1
    shop("items", "put", "whole-mug")
    assert "not a whole number" in shop("receive", "whole-mug=1.000").err
