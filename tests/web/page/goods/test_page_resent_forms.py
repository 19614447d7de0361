"""A form that is sent again after an outage has the time of its first attempt."""

from datetime import timedelta

import anyio
import pytest
from support.web.asgi_shop import MUG, running_page
from support.web.forms import forms_in
from support.web.tab import Tab

from distinv.errors import OutcomeUnknown, TimedOut, Unavailable
from distinv.testing import MemoryCluster
from distinv.web.page.counting import line_changes
from distinv.web.page.uploads import upload_steps

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

MOVEMENTS = [
    *("item receive", "item adjust", "sale return", "sale undo", "order ship"),
    *("scan delivery", "scan move", "scan sale", "scan write-off"),
    *("file receive", "file adjust"),
]


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


@pytest.fixture
async def cluster(no_saved_layouts):
    async with MemoryCluster(1) as cluster:
        yield cluster


@pytest.fixture
async def client(cluster):
    async with cluster.client() as client:
        await client.put_item("MUG")
        await client.put_location("york")
        yield client


@pytest.fixture
async def start(client):
    return (await client.receive({"MUG": 10})).at


@pytest.fixture
async def tab(client, start):
    async with running_page(client) as (app, _):
        tab = Tab(app)
        await tab.open("/ui/scan?location=main")  # This tells the page the cluster's virtual time.
        yield tab


async def count(client, quantity, time=None):
    await client.set_on_hand("MUG", quantity, reason="count", force=True, occurred_at=time)


async def mugs(client):
    return (await client.level("MUG")).on_hand


def file_of(kind):
    if kind == "orders":
        return "order,sku,quantity\nA,MUG,1\nB,MUG,2\n"
    return "sku,quantity\nMUG,1\nMUG,2\n"


def last_form(tab):
    return forms_in(tab.html)[-1]


async def fill_in(client, tab, booking):
    """Open a form for 3 mugs. Return its name, the typed values and the pressed button."""
    match booking.split():
        case "item", action:
            await tab.open(MUG)
            return action, {"quantity": 3, "location": "main"}, {}
        case "sale", "return":
            sale = await client.ship({"MUG": 3})
            await tab.open(f"/ui/booking?seq={sale.seq}")
            return "return", {"quantity.0": 3, "to": ""}, {}
        case "sale", "undo":
            sale = await client.ship({"MUG": 3})
            await count(client, 7)
            await tab.post(f"/ui/undo?seq={sale.seq}")
            return "", {"to": ""}, {"returned": "yes"}
        case "order", action:
            order = await client.reserve({"MUG": 3}, commit=True)
            await tab.open(f"/ui/order?id={order.id}&ship=1")
            return action, {}, {}
        case "scan", kind:
            values = {"kind": kind, "code": "MUG\n" * 3, "destination": "york", "reason": "damaged"}
            return "draft", values, {"do": "book"}
        case "stocktake", action:
            await tab.open("/ui/stocktake?id=1")
            return action, {"code": "MUG", "total": 3}, {}
        case "file", kind:
            await tab.upload(file_of(kind), kind=kind)
            return "book", {}, {}


async def fail_in_outage(cluster, client, tab, booking):
    """Send a form while the servers are down, and return the form that the page then offers."""
    name, values, button = await fill_in(client, tab, booking)
    form = tab.form(name) if name else last_form(tab)
    await cluster.crash(*cluster.servers)
    await anyio.sleep(15)
    await form.submit(tab, **values, **button)
    assert tab.status >= 500
    await cluster.start(*cluster.servers)
    form = last_form(tab) if "Send again" in tab.text else tab.form(name)
    form.fields |= button
    return form


async def interrupt_upload(tab, monkeypatch, *, is_booked):
    import_file = upload_steps.import_file

    async def lose_response(*arguments):
        if is_booked:
            await import_file(*arguments)
        raise OutcomeUnknown("No response.")

    with monkeypatch.context() as patch:
        patch.setattr(upload_steps, "import_file", lose_response)
        assert "interrupted" in await tab.form("book").submit(tab)
    await anyio.sleep(10)


@pytest.mark.parametrize("booking", MOVEMENTS)
async def test_resent_movement_stays_before_a_later_count(cluster, client, tab, start, booking):
    form = await fail_in_outage(cluster, client, tab, booking)
    await anyio.sleep(330)
    await count(client, 20, start + timedelta(minutes=2))
    await form.submit(tab)
    assert tab.status == 200
    assert "Booked" in tab.text or "undone=" in tab.path
    assert await mugs(client) == 20


@pytest.mark.parametrize("booking", ["item count", "stocktake scan", "file count:1"])
@pytest.mark.usefixtures("current_files")
async def test_resent_count_stays_before_a_later_sale(cluster, client, tab, start, booking):
    stocktake = await client.open_count()
    form = await fail_in_outage(cluster, client, tab, booking)
    await anyio.sleep(330)
    await client.purchase({"MUG": 1}, occurred_at=start + timedelta(minutes=2))
    await form.submit(tab)
    assert tab.status == 200
    if booking != "item count":
        await client.apply_count(stocktake.id)
    assert await mugs(client) == 2


async def test_scan_keeps_its_time_if_the_outage_ends_before_the_response(client, tab, monkeypatch):
    async def fail(*arguments):
        raise Unavailable

    stocktake = await client.open_count()
    await tab.open("/ui/stocktake?id=1")
    with monkeypatch.context() as patch:
        patch.setattr(line_changes, "record_scan", fail)
        await tab.form("scan").submit(tab, code="MUG", total=3)
    assert tab.status == 503
    await anyio.sleep(60)
    await client.purchase({"MUG": 1})
    await tab.form("scan").submit(tab)
    await client.apply_count(stocktake.id)
    assert await mugs(client) == 2


async def test_resent_file_asks_about_a_count_of_the_last_minutes(cluster, client, tab):
    form = await fail_in_outage(cluster, client, tab, "file receive")
    await count(client, 13)
    assert "When did these goods move?" in await form.submit(tab)
    await tab.form("answer").submit(tab, **tab.choice("them before"))
    assert "Booked:" in await tab.form("book").submit(tab)
    assert await mugs(client) == 13


@pytest.mark.parametrize(("kind", "shelf"), [("receive", 13), ("adjust", 13), ("orders", 7)])
async def test_file_with_an_unknown_outcome_is_booked_once(client, tab, monkeypatch, kind, shelf):
    await tab.upload(file_of(kind), kind=kind)
    await interrupt_upload(tab, monkeypatch, is_booked=True)
    await tab.form("book").submit(tab)
    assert tab.status == 200
    assert "rejected-lines" not in tab.html
    assert await mugs(client) == shelf


async def test_resent_orders_need_a_time_after_a_count(cluster, client, tab):
    form = await fail_in_outage(cluster, client, tab, "file orders")
    await count(client, 7)
    assert "When did these goods move?" in await form.submit(tab)
    assert await mugs(client) == 7


@pytest.mark.parametrize(("kind", "shelf"), [("receive", 13), ("adjust", 13), ("orders", 7)])
@pytest.mark.usefixtures("current_files")
async def test_counts_of_other_goods_do_not_hold_up_a_file(cluster, client, tab, kind, shelf):
    await count(client, 10)
    form = await fail_in_outage(cluster, client, tab, f"file {kind}")
    await client.open_count()
    await client.set_on_hand("MUG", 1, location="york", reason="count", force=True)
    assert "Booked:" in await form.submit(tab)
    assert await mugs(client) == shelf


async def test_line_of_an_open_stocktake_holds_up_resent_orders(cluster, client, tab):
    form = await fail_in_outage(cluster, client, tab, "file orders")
    await client.record_count(await client.open_count(), {"MUG": 7})
    assert "When did these goods move?" in await form.submit(tab)
    assert await mugs(client) == 10


async def test_orders_that_were_booked_before_a_count_need_no_time(client, tab, monkeypatch):
    await tab.upload(file_of("orders"), kind="orders")
    await interrupt_upload(tab, monkeypatch, is_booked=True)
    await count(client, 7)
    await tab.form("book").submit(tab)
    assert tab.status == 200
    assert await mugs(client) == 7


@pytest.mark.parametrize(("second_order", "asks"), [("A", False), ("B", True)])
async def test_only_an_undated_order_in_a_dated_file_needs_a_time(
    client, tab, start, monkeypatch, second_order, asks
):
    text = f"order,sku,quantity,occurred_at\nA,MUG,1,{start.isoformat()}\n{second_order},MUG,2,\n"
    await anyio.sleep(330)
    await tab.upload(text, kind="orders")
    await interrupt_upload(tab, monkeypatch, is_booked=False)
    await count(client, 7)
    await tab.form("book").submit(tab)
    assert ("When did these goods move?" in tab.text) == asks
    assert await mugs(client) == 7


async def test_cleared_list_forgets_the_time_of_the_outage(cluster, client, tab):
    form = await fail_in_outage(cluster, client, tab, "scan sale")
    await form.submit(tab, do="clear")
    await count(client, 10)
    await anyio.sleep(330)
    await tab.form("draft").submit(tab, code="MUG", do="book")
    assert await mugs(client) == 9


async def test_timeout_of_an_upload_is_not_blamed_on_the_disk(tab, monkeypatch):
    await tab.upload(file_of("receive"), kind="receive")
    await interrupt_upload(tab, monkeypatch, is_booked=False)
    assert tab.status == 504


async def test_timeout_of_a_download_is_not_blamed_on_the_disk(client, tab, monkeypatch):
    async def time_out(*arguments, **options):
        raise TimedOut("No response.")

    monkeypatch.setattr(type(client), "get_count", time_out)
    await tab.open("/ui/download?table=stocktake&id=1")
    assert tab.status == 503
