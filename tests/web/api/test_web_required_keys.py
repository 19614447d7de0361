"""A request that a retry could apply twice needs an Idempotency-Key."""

import pytest

from distinv.web.openapi import document

pytestmark = pytest.mark.anyio

ONE = {"lines": {"MUG": 1}}
ALWAYS = {
    **dict.fromkeys(["/receive", "/ship", "/purchase", "/adjust"], ONE),
    **dict.fromkeys(["/reservations", "/backorders", "/reservations/{id}/fulfill"], ONE),
    "/transfer": ONE | {"source": "main", "destination": "annex"},
    "/expect": ONE | {"reference": "PO-7"},
    "/dispatch": ONE | {"source": "main", "destination": "annex", "reference": "truck-3"},
    "/reverse/{seq}": ONE,
    "/take-back": ONE | {"order": "1001"},
    "/checkouts/{shop}/{order}/take-back": ONE,
    "/execute": {"ops": [{"op": "ship"} | ONE]},
}
SOMETIMES = {
    "/reservations/{id}/release": ONE,
    "/counts/{id}/record": ONE | {"add": True},
    "/counts/{id}/remove": {"skus": ["MUG"], "quantity": 1},
}


@pytest.fixture
async def stocked(call):
    """The `call` fixture, with a second location, reservation 1, stocktake 1 and order PO-1."""
    await call("PUT", "/locations/annex", {})
    await call("POST", "/receive", {"lines": {"MUG": 5}})
    await call("POST", "/reservations", {"lines": {"MUG": 3}})
    await call("POST", "/counts", {})
    await call("POST", "/expect", ONE | {"reference": "PO-1", "location": "annex"})
    return call


async def test_post_that_moves_stock_needs_an_idempotency_key(stocked):
    sale = (await stocked("POST", "/ship", ONE)).json
    await stocked("POST", "/ship", ONE | {"reference": "1001"})
    await stocked("POST", "/receive", ONE)
    await stocked("POST", "/ship", ONE | {"reference": "checkout:web:7"})
    for route, body in (ALWAYS | SOMETIMES).items():
        path = route.format(id=1, seq=sale["seq"], shop="web", order=7)
        before = (await stocked("GET", "/digest")).json
        refused = await stocked("POST", path, body, idempotency_key=None)
        assert (refused.status, refused.code) == (400, "idempotency_key_required"), route
        assert "`Idempotency-Key: order-1041`" in refused.json["detail"]
        assert (await stocked("POST", path, body, idempotency_key="")).status == 400
        assert (await stocked("GET", "/digest")).json == before
        assert (await stocked("POST", path, body, idempotency_key=route)).status in (200, 201)


async def test_repeatable_post_needs_no_idempotency_key(stocked):
    for path, body in (
        ("/reservations/1/extend", {}),
        ("/reservations/1/amend", {"lines": {"MUG": 2}}),
        ("/reservations/1/commit", {}),
        ("/reservations/1/release", {}),
        ("/counts/1/record", {"lines": {"MUG": 4}}),
        ("/incoming/PO-1/close", {}),
    ):
        for _ in range(2):
            assert (await stocked("POST", path, body, idempotency_key=None)).status == 200, path
    assert [(await stocked("POST", "/counts/1/apply")).status for _ in range(2)] == [200, 409]
    assert (await stocked("GET", "/available/MUG")).json["available"] == 4


def test_openapi_says_where_the_idempotency_key_is_required():
    keys = {
        path: parameter
        for path, operations in document()["paths"].items()
        for operation in operations.values()
        for parameter in operation["parameters"]
        if parameter["name"] == "Idempotency-Key"
    }
    assert {path for path in keys if keys[path].get("required")} == ALWAYS.keys()
    assert {path for path in keys if "Required" in keys[path]["description"]} == SOMETIMES.keys()
