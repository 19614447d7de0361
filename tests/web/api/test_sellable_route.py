"""`GET /sellable`."""

import pytest

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def test_sellable_route_takes_locations_and_a_safety_stock(call):
    await call("PUT", "/locations/back", {})
    await call("POST", "/receive", {"lines": {"MUG": 3}, "location": "back"})
    assert (await call("GET", "/sellable?sku=MUG&sku=PLATE")).json == {"MUG": 8, "PLATE": 1}
    assert (await call("GET", "/sellable?sku=MUG&location=back&keep=1")).json == {"MUG": 2}
    assert (await call("GET", "/sellable?sku=B&sku=MUG&sku=A")).json["skus"] == ["B", "A"]
