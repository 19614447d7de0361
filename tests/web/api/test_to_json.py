"""`to_json` converts every result, so that FastAPI can return it."""

import json
from base64 import urlsafe_b64decode
from dataclasses import make_dataclass

import pytest
from fastapi.encoders import jsonable_encoder

from distinv import InsufficientStock, InventoryStore, Page, to_json
from distinv.api.cursors import decode_cursor
from distinv.credentials import Claims
from distinv.testing import MemoryCluster, jumping_clock

SKUS = ["A", "B", "~~~~C", "~~~~D"]


@pytest.fixture
def store():
    with InventoryStore() as store:
        for sku in SKUS:
            store.put_item(sku, attributes={"color": "red"})
            store.receive({sku: 5})
            store.reserve({sku: 1})
            store.set_reorder_point(sku, 9)
            store.open_count()
        yield store


def returned(result):
    """Return the JSON that FastAPI sends for a converted result."""
    converted = to_json(result)
    assert json.loads(json.dumps(converted)) == jsonable_encoder(converted) == converted
    return converted


def test_to_json_includes_the_lazy_levels_of_a_nested_receipt(store):
    order = make_dataclass("Order", ["sales"])({"first": [store.ship({"A": 1})]})
    (receipt,) = returned(order)["sales"]["first"]
    assert receipt["levels"][0]["available"] == 3
    assert receipt["at"].endswith("Z")


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    ["ledger", "list_items", "list_levels", "list_reservations", "list_counts", "list_low_stock"],
)
def test_next_of_a_converted_page_is_accepted_as_after(store, name):
    query = getattr(store, name)
    page = query(limit=3)
    rest = query(after=returned(page)["next"])
    assert rest == query(after=page.next)
    assert rest.items == query().items[3:] != ()


def test_text_cursors_are_compatible_with_earlier_releases():
    assert decode_cursor("MTA") == 10
    text = to_json(Page((), 10))["next"]
    assert urlsafe_b64decode(text + "=" * (-len(text) % 4)) == b"10"


@pytest.mark.slow
def test_to_json_converts_reports_changes_and_errors(store, tmp_path):
    assert returned(store.export(tmp_path / "stock.csv"))["rows"] == 4
    store.ship({"A": 1})
    report = store.import_file(
        tmp_path / "stock.csv", kind="set", unedited_figures="restore", occurred_at="now"
    )
    assert returned(report)["errors"] == []
    assert returned(store.undo_import(report.import_id))["remaining"] == []
    assert returned(next(store.watch(after=0)))["kind"] == "put_item"
    assert returned(store.record_count(1, {"B": 7}))[0]["variance"] == 2
    with pytest.raises(InsufficientStock) as caught:
        store.ship({"B": 9})
    assert returned(caught.value)["shortages"][0]["available"] == 4
    with pytest.raises(TypeError, match="in a list"):
        to_json(store.iter_items())


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", [jumping_clock("asyncio")])
async def test_to_json_converts_the_results_of_administration(anyio_backend):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        (server,) = returned(await client.cluster())["servers"]
        assert server["node_str"] == str(server["node"])
        assert returned(await client.status())[0]["name"] == server["name"]
        assert returned(client.servers)[0]["name"] == server["name"]
    assert returned(Claims("till", 1))["name"] == "till"
