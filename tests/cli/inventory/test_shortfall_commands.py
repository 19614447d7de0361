"""`--happened`, and the shortfalls in the output of the commands."""

import pytest
from support.cli.command_line import stocked

WORDS = "sold, but not in the books"


@pytest.fixture
def sku(shop, request):
    """An item with 2 units. Its shortfall is paid off afterwards, because the server is shared."""
    sku = request.node.name[-40:]
    stocked(shop, sku, 2)
    yield sku
    assert shop("receive", f"{sku}=100", "--happened").status == 0


def assert_shows_shortfall(ran, units):
    *_, headings, _rule, row = ran.out.splitlines()
    assert (headings.split()[-1].lower(), row.split()[-1]) == ("shortfall", str(units))
    assert WORDS in ran.err


@pytest.mark.slow
def test_shortfall_column_appears_only_while_a_level_is_short(shop, sku):
    assert shop("ship", f"{sku}=7").status != 0
    assert_shows_shortfall(shop("ship", f"{sku}=7", "--happened"), 5)
    assert_shows_shortfall(shop("level", sku), 5)
    assert_shows_shortfall(shop("shortfalls", "--location", "main"), 5)
    paid = shop("receive", f"{sku}=5")
    assert "shortfall" not in paid.out.lower()
    assert paid.err == ""
    assert shop("shortfalls", "--json").json["levels"] == []


def test_fulfill_reverse_and_adjust_take_happened(shop, sku):
    delivery = str(shop("receive", f"{sku}=1", "--json").json["seq"])
    shop("ship", f"{sku}=3")
    assert_shows_shortfall(shop("reverse", delivery, "--happened"), 1)
    order = str(shop("backorder", f"{sku}=4", "--json").json["id"])
    assert_shows_shortfall(shop("fulfill", order, f"{sku}=3", "--happened"), 4)
    (level,) = shop("fulfill", order, "--happened", "--json").json["short_levels"]
    assert level["shortfall"] == 5
    assert_shows_shortfall(shop("adjust", f"{sku}=-1", "--happened"), 6)


@pytest.mark.slow
def test_watch_ledger_and_stocktake_explain_a_shortfall(shop, sku):
    seq = shop("ship", f"{sku}=7", "--happened", "--json").json["seq"]
    assert f"5 {WORDS}" in shop("watch", "--after", str(seq - 1), "--limit", "1").out
    assert WORDS in shop("ledger", "--sku", sku).err
    count = str(shop("count", "open", "--json").json["id"])
    assert_shows_shortfall(shop("count", "uncounted", count, "--prefix", sku), 5)
    recorded = shop("count", "record", count, f"{sku}=1")
    assert recorded.out.split()[-3:] == ["-5", "1", "6"]
    assert WORDS in recorded.err
    assert shop("count", "apply", count).err == ""
