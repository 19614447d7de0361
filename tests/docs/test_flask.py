"""Run the manual's Flask application."""

import pytest
from documents import documented_blocks

from distinv.testing import MemoryCluster

pytestmark = pytest.mark.slow


@pytest.fixture
def shop(monkeypatch):
    """The names that the application defines, with 10 mugs in stock."""
    pytest.importorskip("flask")
    (block,) = documented_blocks("flask")
    with MemoryCluster(1).blocking_client() as inventory:
        inventory.put_item("MUG", name="Blue mug")
        inventory.receive({"MUG": 10})
        monkeypatch.setattr("distinv.sync.InventoryClient", lambda cluster: inventory)
        yield block.execute()


def test_flask_shop_sells_a_repeated_order_once(shop):
    web = shop["app"].test_client()
    first = web.put("/orders/1001", json={"MUG": 2})
    second = web.put("/orders/1001", json={"MUG": 2})
    assert first.status_code == second.status_code == 200
    assert first.json["seq"] == second.json["seq"]
    shop["stock"].catch_up()
    assert web.get("/products/MUG").json == {"available": 8, "name": "Blue mug"}


def test_flask_shop_converts_errors_to_responses(shop):
    web = shop["app"].test_client()
    refused = web.put("/orders/1002", json={"MUG": 11})
    assert (refused.status_code, refused.json["code"]) == (409, "insufficient_stock")
    assert web.put("/orders/1003", json={"MUG": "two"}).status_code == 400
    assert web.get("/products/VASE").status_code == 404
