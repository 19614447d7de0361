"""Which labels the page offers, and which code each of them gets."""

import re
from collections import Counter
from datetime import UTC, datetime, timedelta
from html import unescape
from urllib.parse import urlencode

import anyio
import pytest
from support.web.asgi_shop import KEY
from support.web.forms import forms_in
from support.web.tab import Tab

from distinv.credentials import make_claims, write_credential
from distinv.testing import jumping_clock
from distinv.web.page.stock import labels
from distinv.web.page.stock.label_codes import label_for
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

EAN = "4006381333931"
UPC = "042100005264"
EAN_13_COLUMNS = 113


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def tab(shop, no_saved_layouts):
    await shop.client.put_item("CUP", name="<b>Cup</b>")
    await shop.client.put_item("SALT", unit="g")
    await anyio.sleep(1)
    return Tab(shop.app)


def printed(tab):
    """Return the number of labels for each SKU."""
    return Counter(map(unescape, re.findall("<span><bdi>(.*?)</bdi>", tab.html)))


async def follow(tab, text="Print labels"):
    await anyio.sleep(1)
    await tab.open(tab.links(text)[0])
    return printed(tab)


@pytest.mark.parametrize(
    ("barcodes", "other", "text", "columns"),
    [
        ([EAN], {}, EAN, EAN_13_COLUMNS),
        ([EAN], {"sku": EAN}, "A", 66),
        ([UPC], {}, UPC, EAN_13_COLUMNS),
        (["04252614"], {}, "04252614", 67),  # UPC-E
        (["96385074"], {}, "96385074", 81),  # EAN-8
        (["12345"], {}, "12345", 99),  # Code 128, as are all that follow.
        (["4006381333932"], {}, "4006381333932", 143),
        (["14006381333938"], {}, "14006381333938", 132),
        ([EAN], {"sku": "B", "barcodes": [EAN]}, "A", 66),
        ([EAN], {"sku": "B", "attributes": {"GTIN": f"0{EAN}"}}, "A", 66),
        (["X1"], {"sku": "X1"}, "A", 66),
        (["X1", "X2"], {"sku": "X1"}, "X2", 77),
        (["04252614"], {"sku": "B", "barcodes": [UPC]}, "04252614", 99),
        (["X\t1"], {}, "A", 66),
    ],
)
async def test_label_has_a_barcode_only_if_each_scan_of_it_finds_the_item(
    shop, barcodes, other, text, columns
):
    if other:
        await shop.client.put_item(**other)
    item = await shop.client.put_item("A", barcodes=barcodes)
    await shop.stock.wait(item.version)
    label = label_for(shop.stock.copy, item)
    assert label.text == text
    assert int(re.search('width="([0-9]+)"', label.svg)[1]) / columns in (2, 3, 4, 5)


async def test_item_gets_copies_after_the_used_labels_and_its_name_stays_text(tab):
    await tab.open("/ui/article?sku=CUP")
    assert await follow(tab) == {"CUP": 1}
    form = next(form for form in forms_in(tab.html) if "copies" in form.fields)
    await tab.open(f"{form.address}?{urlencode(form.fields | {'copies': 3, 'used': 20})}")
    assert printed(tab) == {"CUP": 3}
    assert tab.html.count('<div class="label"></div>') == 20
    assert tab.html.count('class="sheet"') == 2
    assert "&lt;b&gt;Cup" in tab.html


async def test_labels_follow_the_filter_of_the_stock_list(tab):
    await tab.open("/?q=u&sort=name")
    assert (await follow(tab)).keys() == {"CUP", "FLOUR", "MUG"}
    assert "MUG · 0036000291452" in tab.text


async def test_kind_of_sheet_is_remembered(tab):
    await tab.open("/ui/labels")
    await follow(tab, "Roll")
    await tab.open("/ui/labels?sku=MUG&used=5")
    assert tab.html.count('class="sheet"') == 1
    assert 'id="sheets" class="roll"' in tab.html


@pytest.mark.parametrize("sku", [" A", "A ", "A\tB", "A\nB"])
async def test_sku_that_a_scanner_cannot_enter_needs_a_barcode_for_a_label(shop, tab, sku):
    await shop.client.put_item(sku, name="Odd")
    await anyio.sleep(1)
    assert "This item gets no label" in await tab.open("/ui/labels?q=odd")
    assert "<svg" not in tab.html
    await shop.client.put_item(sku, barcodes=[EAN])
    await anyio.sleep(1)
    assert EAN in await tab.open("/ui/labels?q=odd")


async def test_delivery_gets_a_label_for_each_piece_and_one_for_weighed_goods(shop, tab):
    await shop.client.put_item("SET", components={"CUP": 2})
    delivery = await shop.client.receive({"MUG": 3, "FLOUR": 2500, "SALT": 500, "SET": 2})
    await anyio.sleep(1)
    for path in f"/?booked={delivery.seq}", f"/ui/booking?seq={delivery.seq}":
        await tab.open(path)
        assert await follow(tab) == {"MUG": 3, "FLOUR": 1, "SALT": 1, "CUP": 4}
    assert set((await follow(tab, "One for each item")).values()) == {1}


async def test_goods_that_were_taken_back_get_no_label(shop, tab):
    delivery = await shop.client.receive({"MUG": 3, "CUP": 2})
    await shop.client.reverse(delivery.seq, {"MUG": 1})
    await tab.open(f"/ui/labels?seq={delivery.seq}")
    assert printed(tab) == {"MUG": 2, "CUP": 2}
    await shop.client.reverse(delivery.seq)
    assert "nothing to label" in await tab.open(tab.path)
    assert "Print labels" not in await tab.open(f"/ui/booking?seq={delivery.seq}")


async def test_delivery_that_a_count_included_gets_labels(shop, tab):
    await shop.client.set_on_hand("CUP", 2, force=True, reason="count")
    earlier = datetime.now(UTC) - timedelta(hours=1)
    delivery = await shop.client.receive({"CUP": 2}, occurred_at=earlier)
    await tab.open(f"/ui/labels?seq={delivery.seq}")
    assert printed(tab) == {"CUP": 2}


async def test_branch_gets_labels_for_the_arrival_of_a_shipment_or_order(shop, tab):
    client = shop.client
    await client.put_location("north")
    await client.dispatch({"MUG": 4}, "main", "north", reference="TR-1")
    await client.expect({"CUP": 9}, reference="PO-1", location="north")
    claims = make_claims("north", ["read", "receive"], locations=["north"])
    await tab.post("/ui/sign-in", credential=write_credential(make_credential(KEY, claims)))
    for reference, lines in ("TR-1", {"MUG": 3}), ("PO-1", {"CUP": 2}):
        delivery = await client.receive(lines, location="north", against=reference)
        await anyio.sleep(1)
        await tab.open(f"/?booked={delivery.seq}")
        assert await follow(tab) == lines


async def test_uploaded_delivery_gets_labels_until_it_is_undone(tab):
    await tab.upload("sku,quantity\nMUG,2\nFLOUR,1.5\nMUG,1\n", "receive")
    await tab.press("Book the file")
    upload = tab.path
    assert await follow(tab) == {"MUG": 3, "FLOUR": 1}
    address = tab.path
    await tab.open(address.replace("labels?import", "import?id"))
    assert await follow(tab) == {"MUG": 3, "FLOUR": 1}
    await tab.open(upload)
    await tab.press("Undo")
    assert "nothing to label" in await tab.open(address)


async def test_many_labels_come_in_pages_of_whole_sheets(shop, tab):
    delivery = await shop.client.receive({"CUP": 500, "MUG": 10**9})
    await tab.open(f"/ui/labels?seq={delivery.seq}&used=5")
    assert printed(tab) == {"CUP": labels.LABELS_PER_PAGE - 5}
    assert await follow(tab, "Next") == {"CUP": 85, "MUG": 335}
    await tab.open(f"/ui/labels?seq={delivery.seq}&page={10**12}")
    assert printed(tab) == {"MUG": (10**9 + 500) % labels.LABELS_PER_PAGE}


async def test_live_update_draws_no_labels(tab):
    await tab.open("/ui/labels", if_none_match='W/"0"')
    assert (tab.status, printed(tab)) == (200, {})


@pytest.mark.parametrize("query", ["seq=999", "seq=x", "import=x", "sku=NONE", "sheet=x&used=-1"])
async def test_labels_for_an_invalid_address_are_no_server_error(tab, query):
    await tab.open(f"/ui/labels?{query}")
    assert tab.status in (200, 400, 404)
