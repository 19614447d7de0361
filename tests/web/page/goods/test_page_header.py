"""Every form that moves or counts goods says where and when, tested without JavaScript."""

import re
from datetime import timedelta
from urllib.parse import parse_qs, urlsplit

import anyio
import pytest
from support.web.asgi_shop import KEY, running_page
from support.web.forms import forms_in
from support.web.tab import Tab

from distinv.credentials import make_claims
from distinv.errors import OutcomeUnknown
from distinv.files.booking.jobs import batches, batching
from distinv.testing import MemoryCluster, jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("current_files")]

ITEM = "/ui/article?sku=MUG"
WITHOUT_GOODS = {
    *("/ui/new-item", "/ui/edit-item", "/ui/locations", "/ui/stocktakes"),
    *("/ui/order commit", "/ui/order cancel", "/ui/stocktake discard", "/ui/files items"),
    *("/ui/backup", "/ui/web-shop"),
    *("/ui/incoming/draft", "/ui/incoming/order", "/ui/reorder-rules", "/ui/files expect"),
    "/ui/undo",  # A correction has the place and time of the mistake.
    "/ui/stocktake apply",  # Its lines have their own times.
}
"""Paths, or paths with an action, that need no header. Every other form is tested."""


class TabWithClock(Tab):
    """Knows the cluster's time, and returns each view as HTML."""

    def __init__(self, app, now):
        super().__init__(app, sec_fetch_site="same-origin")
        self._now = now

    async def open(self, path, method="GET", **request):
        await anyio.sleep(0.1)  # The copy of the stock catches up in virtual time.
        self.cookies = {"distinv-uploads": "clerk"}  # No cookie may remember the workplace.
        await super().open(path, method, **request)
        return self.html

    def ago(self, hours):
        return self._now - timedelta(hours=hours)

    def typed(self, hours):
        return f"{self.ago(hours).astimezone():%Y-%m-%dT%H:%M}"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def cluster(no_saved_layouts):
    async with MemoryCluster(1, key=KEY) as cluster:
        yield cluster


@pytest.fixture
async def client(cluster):
    async with cluster.client() as client:
        await client.put_item("MUG")
        for name in "leeds", "york":
            await client.put_location(name)
        yield client


@pytest.fixture
def key():
    return KEY


@pytest.fixture
async def tab(cluster, client, key):
    now = (await client.receive({"MUG": 1})).at
    for name in "leeds", "york":
        await client.receive({"MUG": 50}, location=name, occurred_at=now - timedelta(days=30))
    async with cluster.client(None, key=key) as web, running_page(web) as (app, _):
        yield TabWithClock(app, now)


async def mugs(client):
    return [(await client.level("MUG", name)).on_hand for name in ("main", "leeds", "york")]


async def find_bookings(tab):
    """Follow the links from Leeds, and return each kind of booking with its view and its form."""
    found = {}
    addresses = ["/?location=leeds"]
    seen = set()
    for address in addresses:
        url = urlsplit(address)
        query = parse_qs(url.query)
        view = url.path, "ship" in query, "cancel" in query, str(query.get("seq"))
        if view in seen or url.path == "/ui/download":
            continue
        seen.add(view)
        assert 'data-location="leeds"' in await tab.open(address), address
        if url.path != "/ui/locations":
            addresses += tab.links()
        for index, form in enumerate(forms_in(tab.html)):
            path = urlsplit(form.address).path
            if form.method != "post" or not form.choices or path in WITHOUT_GOODS:
                continue
            for kind in kinds_of(form):
                if f"{path} {kind}" not in WITHOUT_GOODS:
                    found[path, kind] = address, index
    return found


def kinds_of(form):
    if form.id == "upload":
        return filter(None, form.choices)
    tabs = [choice.removeprefix("kind ") for choice in form.choices if choice.startswith("kind ")]
    return tabs or [form.fields["action"]]


def reference_for(form):
    """An import would ask about a delivery whose number has already been entered by hand.

    Scan would ask about a sale under the number of the open order R-1.
    """
    return {"upload": "R-2", "draft": "R-3"}.get(form.id, "R-1")


async def enter(tab, form, kind, quantity, time):
    """Fill in what and when, and leave the location as the form proposes it."""
    assert form.times, f"{form.address} has no time"
    values = {name: quantity for name in form.fields if name.startswith(("quantity", "total"))}
    values |= dict.fromkeys(form.times, time)
    names = [name for name in ("reference", "delivery_note") if name in form.fields]
    values |= dict.fromkeys(names, reference_for(form))
    if form.id == "upload":
        file = f"sku,quantity\nMUG,{quantity}\n"
        if kind == "orders":
            file = f"order,sku,quantity\nA1,MUG,{quantity}\n"
        await form.submit(tab, file, kind=kind, **values)
        await tab.form("book").submit(tab)
    elif form.id == "draft":
        values |= {"kind": kind, "destination": "york", "reason": "damaged"}
        await form.submit(tab, code="MUG\n" * quantity, do="book", **values)
    else:
        await form.submit(tab, code="MUG", **values)
    assert tab.status == 200, kind


@pytest.mark.slow
async def test_every_form_that_is_entered_late_at_a_branch_agrees_with_the_shelf(client, tab):
    await client.purchase({"MUG": 5}, location="leeds", occurred_at=tab.ago(500))
    await client.reserve({"MUG": 1}, location="leeds", reference="R-1")
    stocktake = await client.open_count(location="leeds")
    bookings = await find_bookings(tab)
    assert len(bookings) >= 15
    at_york = 50
    for number, ((path, kind), (address, index)) in enumerate(bookings.items()):
        hours = 400 - 10 * number
        counted_at = tab.ago(hours)
        await client.set_on_hand(
            "MUG", 30, location="leeds", reason="count", force=True, occurred_at=counted_at
        )
        sale = await client.purchase({"MUG": 2}, location="leeds", occurred_at=tab.ago(hours - 2))
        if path == "/ui/stocktake":
            address = re.sub(r"id=\d+", f"id={stocktake.id}", address)
        form = forms_in(await tab.open(address))[index]
        if kind in ("count", "set"):  # A recount found 20 before the sale.
            await enter(tab, form, kind, 20, tab.typed(hours - 1))
            shelf = 18
        elif kind in ("scan", "count:1"):
            await enter(tab, form, f"count:{stocktake.id}", 20, tab.typed(hours - 1))
            await tab.open(f"/ui/stocktake?id={stocktake.id}&show=review")
            await tab.form("apply").submit(tab, reference="R-1")
            stocktake = await client.open_count(location="leeds")
            shelf = 18
        else:  # A mug moved before the count.
            await enter(tab, form, kind, 1, tab.typed(hours + 1))
            shelf = 28
        if kind == "move":
            at_york += 1
        assert await mugs(client) == [1, shelf, at_york], (path, kind)
        entries = (await client.ledger(since=sale.seq + 1, location="leeds")).items
        assert entries, (path, kind)
        reference = "R-1" if path == "/ui/stocktake" or kind == "count:1" else reference_for(form)
        assert entries[0].reference == ("A1" if kind == "orders" else reference), (path, kind)


@pytest.mark.slow
@pytest.mark.parametrize("shown", ["york", ""])
@pytest.mark.parametrize(
    "key",
    [KEY, make_credential(KEY, make_claims("clerk", "read,sell", locations=["leeds"]))],
    ids=["manager", "clerk"],
)
async def test_receipt_of_another_branch_is_returned_to_the_workplace(client, tab, shown):
    await client.purchase({"MUG": 1}, location="york", reference="R-41")
    search = forms_in(await tab.open("/ui/history?location=leeds"))[0]
    await search.submit(tab, location=shown, reference="R-41")
    await tab.open(tab.links("Return")[0])
    await tab.form("return").submit(tab, **{"quantity.0": 1})
    assert await mugs(client) == [1, 51, 49]
    assert tab.links("Scan") == ["/ui/scan?location=leeds"]


@pytest.mark.slow
async def test_forms_ask_if_no_location_is_chosen(client, tab):
    sale = await client.purchase({"MUG": 1}, location="york")
    views = dict.fromkeys(["receive", "count", "adjust"], ITEM)
    views |= {
        "draft": "/ui/scan",
        "begin": "/ui/stocktakes",
        "return": f"/ui/booking?seq={sale.seq}",
    }
    goods = {"quantity": 2, "quantity.0": 1, "code": "MUG", "do": "book"}
    for name, address in views.items():
        await tab.open(address)
        assert "Choose the location." in await tab.form(name).submit(tab, **goods), name
    await tab.open(ITEM, "POST", body=b"quantity=1")  # A form without the field has a default.
    assert await mugs(client) == [2, 50, 49]


@pytest.mark.slow
async def test_upload_asks_only_if_the_file_has_no_location(client, tab):
    await tab.open("/ui/files")
    upload = tab.form("upload")
    assert "Book the file" not in await upload.submit(tab, "sku,quantity\nMUG,2\n", kind="receive")
    await tab.form("preview").submit(tab, location="york")
    await tab.form("book").submit(tab)
    await upload.submit(tab, "sku,quantity,location\nMUG,3,leeds\n", kind="receive")
    await tab.form("book").submit(tab)
    assert await mugs(client) == [1, 53, 52]


@pytest.mark.slow
async def test_file_with_another_time_is_still_recognized(client, tab):
    await tab.open("/ui/files?location=york")
    upload = tab.form("upload")
    await enter(tab, upload, "receive", 2, tab.typed(5))
    file = "sku,quantity\nMUG,2\n"
    assert "was booked before" in await upload.submit(
        tab, file, kind="receive", arrived_at=tab.typed(4)
    )
    assert "book" not in tab.form("preview").actions
    assert await mugs(client) == [1, 50, 52]


@pytest.mark.slow
async def test_undo_of_goods_that_came_back_has_the_header(client, tab):
    sale = await client.purchase({"MUG": 1}, location="york", occurred_at=tab.ago(9))
    for name in "leeds", "york":
        await client.set_on_hand("MUG", 7, location=name, reason="count", force=True)
    (form,) = forms_in(await tab.open(f"/ui/undo?seq={sale.seq}&location=leeds", "POST", body=b""))
    assert "in the past" in await form.submit(tab, returned="yes", arrived_at="soon")
    assert "Undone" in await form.submit(tab, returned="yes", arrived_at=tab.typed(1))
    assert await mugs(client) == [1, 7, 7]


@pytest.mark.slow
async def test_older_count_says_that_it_changed_nothing(client, tab):
    await tab.open(f"{ITEM}&location=york")
    await tab.form("count").submit(tab, quantity="")
    assert tab.status == 400
    await enter(tab, tab.form("count"), "count", 0, "")
    await enter(tab, tab.form("count"), "count", 9, tab.typed(1))
    assert "The stock is unchanged" in tab.html
    assert await mugs(client) == [1, 50, 0]


async def preview(tab, file, kind="receive", workplace="york", **header):
    await tab.open(f"/ui/files?location={workplace}")
    return await tab.form("upload").submit(tab, file, kind=kind, **header)


async def references(client):
    return [entry.reference async for entry in client.iter_ledger() if entry.reference]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["receive", "adjust", "set"])
async def test_upload_with_a_reference_is_in_history_and_can_be_undone(client, tab, kind):
    file = "sku,quantity,location,reference\nMUG,2,york,\nMUG,3,leeds,OWN\n"
    assert "<i>" not in await preview(tab, file, kind, reference="<i>DN-7")
    await tab.form("book").submit(tab)
    undo = tab.form("undo")
    assert await references(client) == ["<i>DN-7", "OWN"]
    assert "&lt;i&gt;DN-7" in await tab.open("/ui/history?location=york")
    await undo.submit(tab)
    assert await mugs(client) == [1, 50, 50]


@pytest.mark.parametrize(("first", "second"), [("A", "B"), ("A", ""), ("", "B")])
@pytest.mark.slow
async def test_interrupted_upload_is_completed_under_another_reference(
    client, tab, monkeypatch, first, second
):
    begin = batches.BatchImport._begin

    async def fail_second_batch(job, batch, no_op=None):
        if batch.number == 2:
            raise OutcomeUnknown("No response.")
        return await begin(job, batch, no_op)

    monkeypatch.setattr(batching, "BATCH_ROWS", 2)
    file = "sku,quantity,reference\nMUG,1,OWN\nMUG,2,\nMUG,4,\n"
    await preview(tab, file, reference=first)
    with monkeypatch.context() as patch:
        patch.setattr(batches.BatchImport, "_begin", fail_second_batch)
        assert "interrupted" in await tab.form("book").submit(tab)
    assert "was booked before" in await preview(tab, file, reference=second)
    assert "Booked: 1 line." in await tab.form("book").submit(tab)
    assert await mugs(client) == [1, 50, 57]


@pytest.mark.slow
async def test_longest_reference_fits_a_full_batch(tab):
    lines = [f"ITEM-{number},7,{'n' * 200}\n" for number in range(500)]
    await preview(tab, "sku,on_hand,note\n" + "".join(lines), "set", reference="\N{PACKAGE}" * 255)
    assert "Booked: 500 lines." in await tab.form("book").submit(tab)


@pytest.mark.slow
async def test_upload_says_if_its_reference_is_unused_or_invalid(client, tab):
    file = "order,sku,quantity\nA1,MUG,2\n"
    assert 'id="problem"' in await preview(tab, file, "orders", reference="x" * 256)
    assert "“DN-7” is not used" in await preview(tab, file, "orders", reference="DN-7")
    await tab.form("book").submit(tab)
    assert await references(client) == ["A1"]


@pytest.mark.slow
@pytest.mark.parametrize("workplace", ["york", ""])
@pytest.mark.parametrize(
    ("kind", "file", "stock"),
    [
        ("receive", "sku,quantity,location\nMUG,3,leeds\nMUG,2,\n", [1, 53, 52]),
        ("set", "sku,on_hand,location\nMUG,3,leeds\nMUG,2, \n", [1, 3, 2]),
        ("orders", "order,sku,quantity,location\nA1,MUG,3,leeds\nA2,MUG,2,\n", [1, 47, 48]),
    ],
    ids=["receive", "set", "orders"],
)
async def test_blank_location_cell_takes_the_header_or_asks(
    client, tab, workplace, kind, file, stock
):
    await preview(tab, file, kind, workplace)
    if not workplace:
        assert "Some lines name no location" in tab.html
        assert 'value="book"' not in tab.html
        await tab.form("preview").submit(tab, location="york")
    await tab.form("book").submit(tab)
    assert await mugs(client) == stock


@pytest.mark.slow
async def test_blank_location_in_another_programs_file_is_rejected(client, tab):
    """Such a gap often means "as above", so the workplace would be a guess."""
    file = "Code,Stock,Warehouse\nMUG,3,leeds\nMUG,2,\n"
    assert "The location is missing" in await preview(tab, file, "set")
    await tab.form("book").submit(tab)
    assert await mugs(client) == [1, 3, 50]


@pytest.mark.slow
async def test_time_and_reference_of_an_upload_can_be_changed_in_the_preview(client, tab):
    await client.purchase({"MUG": 2}, location="york", occurred_at=tab.ago(3))
    await preview(tab, "sku,on_hand\nMUG,20\n", "set", arrived_at=tab.typed(1), reference="old")
    outdated = tab.form("book")
    assert "in the past" in await tab.form("preview").submit(tab, arrived_at="soon")
    await tab.form("preview").submit(tab, arrived_at=tab.typed(5))
    await tab.form("preview").submit(tab, reference="new")
    await outdated.submit(tab)
    assert await mugs(client) == [1, 50, 48]
    await tab.form("book").submit(tab)
    assert await mugs(client) == [1, 50, 18]
    assert await references(client) == ["new"]


@pytest.mark.slow
async def test_delivery_file_of_three_minutes_ago_is_absorbed_by_a_later_count(client, tab):
    await client.set_on_hand("MUG", 52, location="york", reason="count", force=True)
    await preview(tab, "sku,quantity\nMUG,2\n", arrived_at=tab.typed(3 / 60))
    assert "Booked: 1 line." in await tab.form("book").submit(tab)
    assert await mugs(client) == [1, 50, 52]


@pytest.mark.slow
async def test_count_sheet_of_three_minutes_ago_keeps_the_sale_since(client, tab):
    await client.purchase({"MUG": 2}, location="york")
    await preview(tab, "sku,on_hand\nMUG,20\n", "set", arrived_at=tab.typed(3 / 60))
    await tab.form("book").submit(tab)
    assert await mugs(client) == [1, 50, 18]


@pytest.mark.slow
async def test_order_and_undone_upload_warn_only_of_their_own_locations(client, tab):
    def warnings():
        return [link for link in tab.links() if link.startswith("/ui/shortfalls")]

    order = await client.reserve({"MUG": 1}, location="leeds")
    await client.commit(order)
    await client.purchase({"MUG": 60}, location="leeds", happened=True)
    for location, expected in ("york", []), ("leeds", ["/ui/shortfalls?location=leeds"]):
        await preview(tab, "sku,quantity\nMUG,2\n", workplace=location)
        await tab.form("book").submit(tab)
        await tab.form("undo").submit(tab)
        assert warnings() == expected
    await tab.open(f"/ui/order?id={order.id}&location=york")
    assert warnings() == ["/ui/shortfalls?location=leeds&workplace=york"]
