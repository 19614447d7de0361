"""Purchase orders, shipments and reorder suggestions over HTTP."""

import json

import anyio
import pytest

from distinv.testing import jumping_clock

pytestmark = pytest.mark.anyio

ORDER = {"lines": {"MUG": 50}, "reference": "PO/7/close", "due": "2027-02-01"}


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def test_order_with_slashes_in_its_reference_is_received_and_closed(call):
    assert (await call("POST", "/expect", ORDER)).json["levels"][0]["projected"] == 55
    assert '`"update": true`' in (await call("POST", "/expect", ORDER)).json["detail"]
    await call("POST", "/receive", {"lines": {"MUG": 30}, "against": "PO/7/close"})
    record = (await call("GET", "/incoming/PO/7/close")).json
    assert (record["due"], record["lines"][0]["outstanding"]) == ("2027-02-01", 20)
    assert (await call("GET", "/incoming?sku=MUG")).json["items"] == [record]
    assert (await call("POST", "/incoming/PO%2F7%2Fclose/close")).status == 200
    assert (await call("GET", "/incoming")).json["items"] == []
    assert (await call("GET", "/incoming?state=all")).json["items"][0]["state"] == "closed"
    missing = await call("GET", "/incoming/PO-8")
    assert (missing.status, missing.code) == (404, "unknown_incoming")


async def test_shipment_is_dispatched_in_execute_and_written_off(call):
    await call("PUT", "/locations/york", {})
    route = {"source": "main", "destination": "york", "reference": "truck", "due": "2027-02-01"}
    await call("POST", "/execute", {"ops": [{"op": "dispatch", "lines": {"MUG": 2}, **route}]})
    assert (await call("GET", "/levels/MUG?location=york")).json["in_transit"] == 2
    assert "with `goods`" in (await call("POST", "/incoming/truck/close")).json["detail"]
    await call("POST", "/incoming/truck/close", {"goods": "lost"})
    assert (await call("GET", "/levels/MUG?location=york")).json["in_transit"] == 0


async def test_pre_orders_must_fit_the_incoming_goods(call):
    await call("POST", "/expect", ORDER)
    for quantity, status in (56, 409), (50, 201):
        body = {"lines": {"MUG": quantity}, "at_most": "incoming"}
        assert (await call("POST", "/backorders", body)).status == status
    for quantity, status in (6, 409), (5, 200):
        body = {"state": "placed", "lines": {"MUG": quantity}, "preorder": "incoming"}
        assert (await call("PUT", "/checkouts/web/1", body)).status == status


async def test_reorder_point_of_a_location_gives_a_suggestion(call):
    point = {"reorder_point": 8, "location": "main", "up_to": 20, "multiple": 6}
    assert (await call("PUT", "/reorder-points/MUG", point)).status == 200
    assert (await call("GET", "/reorders")).json["items"] == []
    assert (await call("GET", "/reorders?location=main")).json["items"][0]["suggested"] == 18


async def test_delivery_of_expected_goods_is_refused_with_answers_for_the_body(call):
    await call("POST", "/expect", ORDER)
    refused = await call("POST", "/receive", {"lines": {"MUG": 3}})
    assert refused.status == 409
    assert '`"against": "PO/7/close"`, or pass `"against": "none"`' in refused.json["detail"]
    assert (await call("POST", "/receive", {"lines": {"MUG": 3}, "against": "none"})).status == 200


async def test_delivery_asks_about_a_count_with_a_surplus(call):
    await call("POST", "/expect", ORDER)
    await anyio.sleep(1)
    await call("PUT", "/levels/MUG", {"on_hand": 55, "force": True, "reason": "count"})
    body = {"lines": {"MUG": 50}, "against": "PO/7/close"}
    (question,) = (await call("POST", "/receive", body)).json["questions"]
    included = question["answers"][0]
    assert json.loads(included["usage"]) == included["options"]
    booked = await call("POST", "/receive", body | included["options"])
    assert booked.json["levels"][0]["on_hand"] == 55


async def test_order_is_edited_with_its_version(call):
    seq = (await call("POST", "/expect", ORDER)).json["seq"]
    assert (await call("POST", "/expect", ORDER | {"if_version": seq})).status == 200
    assert (await call("POST", "/expect", ORDER | {"if_version": seq})).code == "stale_version"
