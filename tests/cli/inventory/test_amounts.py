"""People see amounts in the item's unit, and programs get integers."""

from __future__ import annotations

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
    received = shop("receive", f"{flour}=25")
    assert received.out.splitlines()[-1].split()[:-1] == [flour, "main", "25", "0", "0", "25"]
    assert f"{flour}=25 is 0.025 kg" in received.err
    assert "on_hand 0.025 kg" in received.err
    available = shop("available", flour)
    assert available.out == "25\n"
    assert "0.025 kg" in available.err
    assert "0.026 kg" in shop("ship", f"{flour}=26").err
    assert "0.005 kg" in shop("reorder-point", f"{flour}=5").err
    assert shop("receive", f"{flour}=25", "--json").err == ""


@pytest.mark.slow
def test_terminal_shows_amounts(shop, flour, on_terminal):
    before = shop("reorder-point", f"{flour}=50", "--json").json["seq"]
    count = shop("count", "open", "--json").json["id"]
    for command in (
        f"receive {flour}=25 --idempotency-key {flour}",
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
        f"count record {count} {flour}=25",
        f"count show {count}",
        f"reserve {flour}=25 --commit",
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
    seq = str(shop("receive", f"{flour}=25", "--json").json["seq"])
    held = str(shop("reserve", f"{flour}=25", "--json").json["id"])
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
    received = shop("receive", f"{flour}=25")
    assert (received.status, received.err) == (0, "")
    assert flour in received.out
