"""`distinv expect`, `dispatch`, `incoming` and `reorders`, and their figures in other commands."""

import re
import shlex

import pytest
from support.cli.command_line import stocked

from distinv.cli.problems import _own_templates
from distinv.inventory.protocol.rejections import Reason


def rows_of(ran):
    assert ran.status == 0, ran.err
    return [line.split() for line in ran.out.splitlines() if not line.startswith("-")]


@pytest.mark.slow
def test_order_is_expected_sold_in_advance_received_and_closed(shop):
    shop("items", "put", "in-mug")
    assert "incoming" not in shop("level", "in-mug").out
    order = "expect", "in-mug=50", "--reference", "PO/7", "--due", "2027-02-01"
    seq = shop(*order, "--supplier", "Clay", "--json").json["seq"]
    assert "again with --update" in shop(*order).err
    assert shop("backorder", "in-mug=51", "--at-most", "incoming").status == 1
    assert shop("backorder", "in-mug=4", "--at-most", "incoming").status == 0
    head, row = rows_of(shop("level", "in-mug"))
    assert (head[-3:], row[-3:]) == (["incoming", "projected", "uncovered"], ["50", "46", "0"])
    watched = shop("watch", "--after", str(seq - 1), "--limit", "1").out
    assert "purchase order PO/7 (open), 50 incoming" in watched
    watched = shop("watch", "--after", str(seq - 1), "--limit", "1", "--json").json
    assert watched["subjects"][0]["due"] == "2027-02-01"
    shop("receive", "in-mug=30", "--against", "PO/7")
    _head, row = rows_of(shop("incoming", "list", "--sku", "in-mug"))
    assert row == ["PO/7", "open", "main", "Clay", "2027-02-01", "in-mug", "50", "30", "20"]
    assert "without --goods" in shop("incoming", "close", "PO/7", "--goods", "lost").err
    assert shop("incoming", "close", "PO/7").status == 0
    listing = "incoming", "list", "--sku", "in-mug", "--json"
    assert shop(*listing).json["incoming"] == []
    assert shop(*listing, "--state", "all").json["incoming"][0]["state"] == "closed"
    assert "`distinv incoming list --state all`" in shop("incoming", "show", "PO/8").err


@pytest.mark.slow
def test_shipment_arrives_at_its_destination_and_spares_backorders(shop):
    stocked(shop, "in-jug")
    shop("locations", "put", "in-york")
    shop("backorder", "in-jug=4")
    route = "--from", "in-york", "--to", "main", "--reference", "in-truck"
    assert shop("dispatch", "in-jug=1", *route).status == 1
    route = "--from", "main", "--to", "in-york", "--reference", "in-truck"
    assert "have already left, pass --happened" in shop("dispatch", "in-jug=7", *route).err
    assert "in_transit" in shop("dispatch", "in-jug=6", *route).out
    shop("receive", "in-jug=5", "--against", "in-truck")
    assert shop("level", "in-jug", "--location", "in-york", "--json").json["on_hand"] == 5
    assert "with --goods" in shop("incoming", "close", "in-truck").err
    shop("incoming", "close", "in-truck", "--goods", "returned")
    assert shop("level", "in-jug", "--json").json["on_hand"] == 5


@pytest.mark.slow
def test_quantities_have_the_unit_of_their_item(shop):
    shop("items", "put", "in-tea", "--unit", "kg", "--scale", "3")
    shop("expect", "in-tea=2.5kg", "--reference", "in-PO-tea")
    assert "outstanding 2.500 kg" in shop("incoming", "show", "in-PO-tea").err
    assert shop("backorder", "in-tea=0.5", "--at-most", "incoming").status == 0
    point = "reorder-point", "in-tea=5kg", "--location", "main"
    assert "ambiguous" in shop(*point, "--up-to", "20").err
    assert shop(*point, "--up-to", "20kg", "--multiple", "2.5").status == 0
    listing = "reorders", "--prefix", "in-tea"
    assert "suggested 20.000 kg" in shop(*listing, "--location", "main").err
    assert shop(*listing, "--json").json["reorders"] == []


def test_due_must_be_a_date(distinv):
    ran = distinv("expect", "MUG=1", "--due", "2027-02-01T08:00", "--cluster", "shop")
    assert ran.status == 2
    assert "is not a date such as" in ran.err


def test_rejections_name_options_instead_of_python_arguments():
    templates = _own_templates()
    texts = [templates[each.template] for each in Reason if each >= Reason.NO_INCOMING]
    assert [text for text in texts if re.search(r"=True|\w_\w|`\w+`", text)] == []


@pytest.mark.slow
def test_delivery_is_asked_for_its_order_and_about_a_count(shop):
    shop("items", "put", "in-bowl")
    shop("expect", "in-bowl=5", "--reference", "in-PO")
    assert '--against "in-PO", or pass --against "none"' in shop("receive", "in-bowl=5").err
    stocktake = str(shop("count", "open", "--json").json["id"])
    shop("count", "record", stocktake, "in-bowl=5")
    shop("count", "apply", stocktake)
    delivery = "receive", "in-bowl=5", "--against", "in-PO"
    included = re.search(r"--occurred-at \S+ --happened", shop(*delivery).err)
    assert shop(*delivery, *shlex.split(included.group())).status == 0
    assert shop("level", "in-bowl", "--json").json["on_hand"] == 5
