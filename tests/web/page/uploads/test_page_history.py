"""Files lists the imports that the history has, and History shows what became of a booking."""

import pytest
from support.web.asgi_shop import KEY, running_page
from support.web.tab import Tab

from distinv.api.history import backward
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web.page.uploads import recent_imports

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.usefixtures("no_saved_layouts"),
    pytest.mark.usefixtures("current_files"),
]

DELIVERY = "sku,quantity,reference\nMUG,10,PO-1\n"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def cluster():
    async with MemoryCluster(1, key=KEY) as cluster:
        yield cluster


@pytest.fixture
async def client(cluster):
    async with cluster.client() as client:
        await client.put_item("MUG", name="Blue mug")
        await client.receive({"MUG": 5})
        yield client


@pytest.fixture
async def tab(cluster, client):
    page = running_page(client, open_client=lambda key: cluster.client(None, key=key))
    async with page as (app, stock):

        class CurrentTab(Tab):
            async def open(self, *arguments, **request):
                await stock.wait((await client.ledger(limit=1)).as_of)
                return await super().open(*arguments, **request)

        yield CurrentTab(app)


@pytest.fixture
def load(client, tmp_path):
    async def load(kind, rows, **options):
        (tmp_path / "file.csv").write_text(rows)
        return (await client.import_file(tmp_path / "file.csv", kind=kind, **options)).import_id

    return load


@pytest.mark.parametrize(
    ("kind", "rows", "shown"),
    [
        ("receive", DELIVERY, "Delivery Booked"),
        ("items", "sku,name\nVASE,Vase\n", "Item list Booked"),
        ("orders", "reference,sku,quantity,status\n#7,MUG,3,processing\n", "Orders Booked"),
    ],
)
async def test_an_import_of_another_program_is_listed_and_undone(
    tab, client, load, kind, rows, shown
):
    await load(kind, rows)
    await client.ship({"MUG": 1}, idempotency_key="till:1", note="sold")
    assert shown in await tab.open("/ui/files")
    (link,) = tab.links("Undo…")
    await tab.open(link)
    assert "Undone." in await tab.press("Undo")
    assert await client.available("MUG") == 4
    assert await client.find_items("VASE") == []
    assert shown.replace("Booked", "Undone") in await tab.open("/ui/files")
    assert not tab.links("Undo…")


async def test_the_rest_of_a_listed_import_is_taken_back_on_request(tab, client, load):
    import_id = await load("receive", DELIVERY)
    await client.ship({"MUG": 8})
    await tab.open(f"/ui/import?id={import_id}")
    assert "Undone, except for the following." in await tab.press("Undo")
    assert "Undone." in await tab.press("Take back the rest anyway")
    assert (await client.level("MUG")).shortfall == 3


async def test_one_request_searches_a_bounded_part_of_the_history(tab, client, load, monkeypatch):
    monkeypatch.setattr(backward, "PAGE_ROWS", 2)
    monkeypatch.setattr(recent_imports, "QUERIES_MAX", 2)
    await load("receive", DELIVERY)
    for _ in range(5):
        await client.ship({"MUG": 1})
    text = await tab.open("/ui/files")
    assert "Only a part of the history" in text
    assert "PO-1" not in text
    assert "No uploads yet." not in text
    assert "PO-1" in await tab.open("/ui/files")
    assert "Only a part of the history" not in tab.text


async def test_an_import_is_undone_only_with_its_rights(tab, client, load):
    import_id = await load("set", "sku,on_hand\nVASE,3\n", occurred_at="now", create=True)
    await tab.sign_in("till", "read", "sell", "receive")
    assert "Stock list Booked" in await tab.open("/ui/files")
    assert not tab.links("Undo…")
    assert "You may not undo" in await tab.post(f"/ui/import?id={import_id}", action="undo")
    await tab.sign_in("store", "warehouse")
    await tab.open(f"/ui/import?id={import_id}")
    assert "These new items are kept: VASE." in await tab.press("Undo")
    assert await client.available("VASE") == 0


async def test_history_follows_reversals_by_any_program(tab, client):
    sale = await client.ship({"MUG": 3}, reference="S-1")

    async def shown():
        await tab.open("/ui/history?reference=S-1")
        return tab.text, len(tab.links("Return…"))

    undo = await client.reverse(sale.seq, reason="correction")
    text, links = await shown()
    assert ("Shipped S-1 Undone" in text, links) == (True, 0)
    assert "Undone" in await tab.open(f"/ui/booking?seq={sale.seq}")
    assert "Undo the whole booking" not in tab.text
    await client.reverse(undo.seq, reason="correction")
    text, links = await shown()
    assert ("Shipped S-1 Undone" in text, links) == (False, 1)
    await client.reverse(sale.seq, {"MUG": 2}, restock=False)
    text, links = await shown()
    assert ("2 taken back" in text, links) == (True, 1)
    assert "Not restocked" in text
    assert "±0" not in text
    await client.reverse(sale.seq, {"MUG": 1})
    text, links = await shown()
    assert ("Shipped S-1 Taken back" in text, links) == (True, 0)


@pytest.mark.parametrize(
    ("reason", "shown"),
    [("returned", "Back to the supplier"), ("other", "Other"), ("Sample", "Sample")],
)
async def test_a_write_off_shows_its_reason_and_note(tab, client, reason, shown):
    booked = await client.adjust({"MUG": -1}, reason=reason, note="for the fair")
    assert f"{shown} for the fair" in await tab.open("/ui/history")
    assert shown in await tab.open(f"/ui/booking?seq={booked.seq}")
    assert "for the fair" in tab.text


@pytest.mark.parametrize(
    ("change", "reason", "label"),
    [
        (-1, "damaged", "Written off"),
        (-1, "returned", "Written off"),
        (-1, "write-off", "Written off"),
        (-1, None, "Corrected"),
        (1, "returned", "Corrected"),
    ],
)
async def test_only_a_write_off_is_called_written_off(tab, client, change, reason, label):
    booked = await client.adjust({"MUG": change}, reason=reason)
    for path in "/ui/history", f"/ui/scan?booked={booked.seq}", "/ui/download?table=history":
        text = await tab.open(path)
        assert [each for each in ("Written off", "Corrected") if each in text] == [label]


async def test_history_says_that_a_name_is_no_item(tab):
    text = await tab.open("/ui/history?sku=blue+mug")
    assert "There is no such item. Enter a barcode or SKU, such as that of Blue mug (MUG)." in text
    assert "No movements" not in text
    assert "Received" in await tab.open("/ui/history?sku=mug")


@pytest.mark.parametrize(("rights", "may_undo_delivery"), [("warehouse", True), ("till", False)])
async def test_either_sell_or_count_undoes_a_sale(tab, client, rights, may_undo_delivery):
    delivery = await client.receive({"MUG": 10})
    sale = await client.ship({"MUG": 3})
    await tab.sign_in("clerk", rights)
    await tab.open(f"/ui/booking?seq={sale.seq}")
    await tab.press("Undo the whole booking")
    assert await client.available("MUG") == 15
    await tab.post(f"/ui/undo?seq={delivery.seq}")
    assert await client.available("MUG") == (5 if may_undo_delivery else 15)
