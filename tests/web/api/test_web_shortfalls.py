"""The option `happened`, and shortfalls in the responses of the HTTP API."""

import pytest

from distinv import Level
from distinv.testing import jumping_clock
from distinv.web.conditions import etag_of

pytestmark = pytest.mark.anyio

SALE = {"lines": {"MUG": 7}, "happened": True}


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["ship", "purchase"])
async def test_sale_that_has_happened_is_booked_alone_and_in_execute(call, name):
    assert (await call("POST", f"/{name}", {"lines": {"MUG": 7}})).code == "insufficient_stock"
    receipt = (await call("POST", f"/{name}", SALE)).json
    assert receipt["levels"][0]["shortfall"] == 2
    receipt = (await call("POST", "/execute", {"ops": [{"op": name, **SALE}]})).json
    assert receipt["levels"][0]["shortfall"] == 9
    async with call.stream("GET", f"/watch?after={receipt['seq'] - 1}") as parts:
        await anext(parts)
        assert b'"shortfall":9' in await anext(parts)


@pytest.mark.slow
async def test_fulfill_reverse_and_receive_take_happened(call):
    order = (await call("POST", "/backorders", {"lines": {"MUG": 7}})).json["id"]
    await call("POST", f"/reservations/{order}/fulfill", {"happened": True})
    await call("POST", "/reverse/3", {"happened": True, "reason": "returned"})
    await call("PUT", "/items/MUG", {"discontinued": True})
    await call("POST", "/receive", {"lines": {"MUG": 1}, "happened": True})
    assert (await call("GET", "/levels/MUG")).json["shortfall"] == 6


@pytest.mark.slow
async def test_adjust_and_transfer_take_happened(call):
    await call("PUT", "/locations/york", {})
    await call("POST", "/transfer", SALE | {"source": "main", "destination": "york"})
    await call("POST", "/adjust", {"lines": {"MUG": -1}, "happened": True})
    assert (await call("GET", "/levels/MUG")).json["shortfall"] == 3


@pytest.mark.slow
async def test_execute_rejects_happened_outside_its_operations(call):
    ops = [{"op": "ship", "lines": {"MUG": 1}}]
    assert (await call("POST", "/execute", {"ops": ops, "happened": True})).status == 400


@pytest.mark.slow
async def test_receive_and_adjust_keep_their_documented_schema_names(call):
    paths = (await call("GET", "/openapi.json")).json["paths"]
    for path, name in ("/receive", "Delivery"), ("/adjust", "Movement"):
        schema = paths[path]["post"]["requestBody"]["content"]["application/json"]["schema"]
        assert schema["$ref"].endswith(f"/{name}")


@pytest.mark.slow
async def test_levels_route_lists_short_levels_in_pages(call):
    assert (await call("GET", "/levels?short=true")).json["items"] == []
    await call("POST", "/ship", {"lines": {"MUG": 7, "PLATE": 2}, "happened": True})
    first = (await call("GET", "/levels?short=true&limit=1")).json
    second = (await call("GET", f"/levels?short=true&after={first['next']}")).json
    assert [level["shortfall"] for level in first["items"] + second["items"]] == [2, 1]
    for other in "at=1", "below=0":
        assert (await call("GET", f"/levels?short=true&{other}")).status == 400


@pytest.mark.slow
async def test_openapi_describes_happened_and_shortfalls(call):
    schemas = (await call("GET", "/openapi.json")).json["components"]["schemas"]
    assert "shortfall" in schemas["Shipment"]["properties"]["happened"]["description"]
    assert "shortfall" in schemas["Level"]["required"]
    assert "shortfall" in schemas["ChangeLine"]["required"]
    assert "shortfall" in schemas["LedgerKind"]["enum"]


def test_etag_of_a_level_covers_its_shortfall():
    variants = {}, {"waiting": 1}, {"shortfall": 1}, {"waiting": 1, "shortfall": 1}
    assert len({etag_of(Level("MUG", "main", 0, **fields)) for fields in variants}) == 4
