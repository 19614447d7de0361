"""A credential that may only sell, or only at one location, can still import its orders."""

import pytest
from support.file_cluster import FileCluster, running

from distinv import ImportRejected, Line, PermissionDenied
from distinv.credentials import make_claims, write_credential
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

KEY = bytes(32)


@pytest.fixture
def anyio_backend():
    return "asyncio"  # Virtual time would race ahead while an import works in its thread.


@pytest.fixture
async def clients(tmp_path):
    """Yield a client with all rights, and one that may only sell at `main`."""
    shop = FileCluster(tmp_path, key=KEY, bind="127.0.0.1")
    credential = make_credential(KEY, make_claims("job", "till", locations=["main"]))
    async with (
        running(*[shop.server(number) for number in range(3)]),
        shop.client("boss", key=KEY) as boss,
        shop.client(None, key=write_credential(credential).encode()) as job,
    ):
        await boss.put_item("MUG")
        await boss.put_location("attic")
        for location in "main", "attic":
            await boss.receive({"MUG": 10}, location=location)
        yield boss, job


@pytest.fixture
def load(tmp_path):
    async def load(client, *rows, **options):
        path = tmp_path / "orders.csv"
        path.write_text("\n".join(["reference,sku,quantity,status,location", *rows]))
        report = await client.import_file(path, kind="orders", **options)
        assert report.errors == ()
        return report

    return load


async def test_order_at_a_forbidden_location_is_left_alone(clients, load):
    boss, job = clients
    await load(boss, "17,MUG,3,processing,attic")
    await boss.set_on_hand("MUG", 10, location="attic", force=True, reason="count")
    await load(job, "18,MUG,2,processing,main")
    assert (await boss.level("MUG")).waiting == 2
    assert (await boss.level("MUG", location="attic")).waiting == 3


@pytest.mark.parametrize("chosen", ["no", "booked"])
async def test_answer_that_adds_no_stock_needs_no_right_to_count(clients, load, chosen):
    boss, job = clients
    await load(job, "17,MUG,3,completed,main")
    rows = "17,MUG,3,cancelled,main", "18,MUG,2,completed,main"
    report = await load(job, *rows, came_back={"17": chosen})
    assert report.applied == 2
    await load(job, *rows)  # The recorded answer spares the question.
    assert (await boss.level("MUG")).on_hand == 5


@pytest.mark.parametrize("location", ["main", "attic"])
async def test_cancellation_is_recorded_without_the_right_to_count(clients, load, location):
    boss, job = clients
    await load(job, f"17,MUG,3,cancelled,{location}")
    with pytest.raises(ImportRejected) as raised:
        await load(boss, f"17,MUG,3,completed,{location}")
    assert [question.kind for question in raised.value.report.questions] == ["changed_order"]
    assert (await boss.level("MUG", location)).on_hand == 10


async def test_right_to_sell_permits_no_adjustment_that_moves_stock(clients):
    boss, job = clients
    await boss.put_item("CUP")
    for lines in [Line("MUG", -1)], [Line("MUG", -1), Line("CUP", 1)]:
        with pytest.raises(PermissionDenied, match="'count' right"):
            await job.adjust(lines)
    with pytest.raises(PermissionDenied, match="'count' right"):
        await job.adjust([Line("MUG", 1), Line("MUG", -1, "attic")])
