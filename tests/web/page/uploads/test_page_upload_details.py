"""The names and barcodes that the page offers to read from a list."""

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow, pytest.mark.usefixtures("current_files")]

EAN = "4012345678901"
HEADINGS = "SKU,Name,Size,Colour,Scan,Stock\n"
LIST = f"{HEADINGS}A,Cap,S,Red,{EAN},1\nB,Cap,S,Blue,036000291452,2\nC,Cap,M,Red,,3\n"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


async def book(tab, text, kind, *labels):
    await tab.upload(text, kind)
    for label in labels:
        await tab.form("answer").submit(tab, **tab.choice(label))
    await tab.form("book").submit(tab)


async def details(client, sku):
    item = await client.get_item(sku)
    return item.name, item.barcodes


@pytest.mark.parametrize("kind", ["set", "items"])
@pytest.mark.parametrize(
    ("heading", "labels"), [("Name", ["Size", "barcode"]), ("Product", ["barcode"])]
)
async def test_answers_give_variants_their_names_and_barcodes(tab, client, kind, heading, labels):
    await book(tab, LIST.replace("Name", heading), kind, *labels)
    assert await details(client, "A") == ("Cap - S / Red", (EAN,))
    await book(tab, HEADINGS.replace("Name", heading) + "D,Cap,L,Red,96385074,4\n", kind)
    assert await details(client, "D") == ("Cap - L / Red", ("96385074",))


async def test_list_without_a_name_column_takes_the_likely_names(tab, client):
    await book(tab, "Code,Product,In stock\nA,Blue mug,3\nB,Oak tray,4\n", "set")
    assert await details(client, "A") == ("Blue mug", ())


async def test_likely_names_are_left_out_if_they_would_reject_a_line(tab, client):
    await book(
        tab, f"Code,Product,In stock\nA,Blue mug,3\nB,{'Oak ' * 900},4\nC,Red cup,5\n", "set"
    )
    assert await client.available("B") == 4


async def test_existing_item_keeps_its_barcodes(tab, client):
    await client.put_item("A", barcodes=["own"])
    await book(tab, LIST, "items", "Size")
    assert await details(client, "A") == ("Cap - S / Red", ("own",))


async def test_offers_are_neither_selected_nor_required(tab, client):
    await book(tab, LIST, "items")
    assert await details(client, "A") == ("Cap", ())


async def test_declining_name_parts_keeps_the_barcodes(tab, client):
    await book(tab, LIST, "items", "nothing to the name", "barcode")
    assert await details(client, "A") == ("Cap", (EAN,))


@pytest.mark.parametrize(("label", "cans"), [("Keep their", 24), ("typing error", 20)])
async def test_list_that_changes_a_kit_in_use_is_booked_as_answered(tab, client, label, cans):
    await client.put_item("CAN")
    await client.put_item("CASE", components={"CAN": 24})
    await client.receive({"CASE": 1})
    await book(tab, 'sku,name,components\nCASE,Case,"{""CAN"": 20}"\nA,Cap,\n', "items", label)
    assert (await client.get_item("CASE")).components == {"CAN": cans}
    assert await details(client, "A") == ("Cap", ())
