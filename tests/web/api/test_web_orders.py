"""Order changes, returns, backorders, stocktakes, barcodes and past stock over HTTP."""

import json
from datetime import datetime, timedelta
from urllib.parse import quote

import anyio
import pytest
from support.web.asgi_caller import Caller
from support.web.every_operation import last_seq

from distinv import new_key
from distinv.credentials import make_claims, write_credential
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app
from distinv.web.openapi import document
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

KEY = new_key()
BOTH = ["main", "back"]
AMEND = "/reservations/1/amend"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def call():
    """Test client for a shop with 10 mugs at `main` and 15 at `back`."""
    async with MemoryCluster(1, key=KEY) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.put_location("back")
        await client.receive({"MUG": 10})
        await client.receive({"MUG": 15}, location="back")
        app = make_app(
            client,
            needs_credential=False,
            open_client=lambda credential: cluster.client(None, key=credential),
        )
        async with app.router.lifespan_context(app):
            yield Caller(app)


def holder(call, rights, locations=()):
    """Return a test client that sends a credential."""
    credential = make_credential(KEY, make_claims("till", rights, locations=locations))
    return Caller(call.app, authorization=f"Bearer {write_credential(credential).split()[-1]}")


def mugs(quantity, **more):
    return {"lines": {"MUG": quantity}, **more}


def units(lines):
    return {line["location"]: line["quantity"] for line in lines}


async def level(call, query=""):
    return (await call("GET", f"/levels/MUG?{query}")).json


@pytest.mark.slow
async def test_order_can_be_amended_shipped_in_parts_and_cancelled(call):
    assert (await call("POST", "/reservations", mugs(8, commit=True))).json["state"] == "committed"
    await call("POST", AMEND, {"lines": [{"sku": "MUG", "quantity": 10}]})
    await call("POST", "/reservations/1/fulfill", mugs(7))
    order = (await call("POST", "/reservations/1/release", mugs(1))).json
    assert (units(order["lines"]), units(order["fulfilled"])) == ({"main": 2}, {"main": 7})
    assert (await call("POST", "/reservations/1/release")).json["state"] == "released"
    assert (await level(call))["available"] == 3
    closed = await call("POST", AMEND, mugs(1))
    assert (closed.status, closed.json["state"]) == (409, "released")


@pytest.mark.slow
@pytest.mark.parametrize("body", [None, {}, {"lines": None}])
async def test_request_without_lines_applies_to_all_that_remains(call, body):
    for number, action in (1, "release"), (2, "fulfill"):
        await call("POST", "/reservations", mugs(3))
        path = f"/reservations/{number}/{action}"
        assert (await call("POST", path, {"lines": {}})).status == 400
        order = (await call("POST", path, body)).json
    assert (await level(call))["available"] == 7
    assert (await call("POST", f"/reverse/{order['version']}", {"lines": []})).status == 400
    assert (await call("POST", f"/reverse/{order['version']}", body)).status == 200
    assert (await level(call))["available"] == 10


@pytest.mark.slow
async def test_exceeded_quantity_is_a_conflict_that_lists_the_lines(call):
    await call("POST", "/reservations", mugs(3))
    sale = (await call("POST", "/purchase", mugs(3))).json["seq"]
    expected = [{"sku": "MUG", "location": "main", "requested": 4, "available": 3}]
    for path in "/reservations/1/fulfill", "/reservations/1/release", f"/reverse/{sale}":
        rejected = await call("POST", path, mugs(4))
        assert (rejected.status, rejected.code) == (409, "quantity_exceeded")
        assert rejected.json["shortages"] == expected


@pytest.mark.slow
async def test_retry_with_the_same_key_is_applied_once(call):
    await call("POST", "/counts")
    sale = (await call("POST", "/purchase", mugs(2))).json["seq"]
    for path, body in (
        ("/reservations", mugs(20, locations=BOTH)),
        (AMEND, mugs(19)),
        ("/reservations/1/fulfill", mugs(1)),
        ("/reservations/1/release", mugs(1)),
        (f"/reverse/{sale}", mugs(1)),
        ("/backorders", mugs(1)),
        ("/counts/1/record", mugs(1, add=True)),
        ("/counts/1/remove", {"skus": ["MUG"]}),
    ):
        first = await call("POST", path, body, idempotency_key=path)
        before = await level(call) | {"as_of": 0}
        again = await call("POST", path, body, idempotency_key=path)
        assert again.status == first.status < 300, path
        assert again.body == first.body.replace(b'"replayed":false', b'"replayed":true', 1), path
        assert await level(call) | {"as_of": 0} == before


@pytest.mark.slow
async def test_amendment_with_an_outdated_etag_or_version_is_rejected(call):
    tag = (await call("POST", "/reservations", mugs(3))).headers["etag"]
    assert (await call("GET", "/reservations/1", if_none_match=tag)).status == 304
    for _ in range(2):
        done = await call("POST", AMEND, mugs(4), if_match=tag, idempotency_key="a")
        assert done.status == 200
    version = done.json["version"]
    for body, headers, status in (
        (mugs(5), {"if_match": tag}, 412),
        (mugs(5), {"if_match": f'"{version - 1}"'}, 412),
        (mugs(5, if_version=version - 1), {}, 409),
    ):
        stale = await call("POST", AMEND, body, **headers)
        assert (stale.status, stale.code, stale.json["current"]) == (
            status,
            "stale_version",
            version,
        )
    assert (await call("POST", AMEND, mugs(5, if_version=version), if_match=tag)).status == 400
    assert (await call("POST", "/reservations/9/amend", mugs(5), if_match="*")).status == 412
    till = holder(call, "sell")
    assert (await till("POST", AMEND, mugs(5), if_match=tag)).status == 412
    assert (await till("POST", AMEND, mugs(5), if_match=done.headers["etag"])).status == 200


@pytest.mark.slow
async def test_reservation_etag_changes_when_it_expires(call):
    tag = (await call("POST", "/reservations", mugs(3, ttl=1))).headers["etag"]
    await anyio.sleep(3)
    assert (await call("GET", "/reservations/1", if_none_match=tag)).json["state"] == "expired"


@pytest.mark.slow
async def test_order_is_taken_from_the_listed_locations(call):
    assert (await call("GET", "/available/MUG?keep=2")).json["available"] == 21
    assert (await call("GET", "/available/MUG?keep=2&location=back")).json["available"] == 13
    whole = await call("POST", "/ship", mugs(20, locations=BOTH, split=False))
    assert whole.code == "insufficient_stock"
    order = (await call("POST", "/reservations", mugs(20, locations=BOTH, keep=1))).json
    assert units(order["lines"]) == {"main": 9, "back": 11}
    sale = (await call("POST", "/purchase", mugs(2, locations=BOTH))).json
    assert [(each["location"], each["on_hand"]) for each in sale["levels"]] == [("back", 13)]


@pytest.mark.slow
async def test_credential_must_allow_every_listed_location(call):
    till, order = holder(call, "sell", ["main"]), mugs(1, locations=BOTH)
    for path in "/ship", "/purchase", "/reservations":
        assert (await till("POST", path, order)).status == 403
        assert (await till("POST", path, mugs(1, locations=["main"]))).status < 300
    assert (await till("POST", "/execute", {"ops": [{"op": "ship", **order}]})).status == 403
    for path in AMEND, "/backorders":
        assert (await till("POST", path, mugs(1, location="back"))).status == 403


@pytest.mark.slow
async def test_right_to_sell_is_enough_to_reverse_a_sale_but_not_a_delivery(call):
    till = holder(call, "sell")
    delivery = (await call("POST", "/receive", mugs(1))).json["seq"]
    assert (await till("POST", f"/reverse/{delivery}")).status == 403
    path = f"/reverse/{(await till('POST', '/purchase', mugs(4))).json['seq']}"
    for body in mugs(1, location="back"), mugs(1, restock=False), None:
        assert (await till("POST", path, body)).status == 200
    assert (await level(call))["on_hand"] == 9
    assert (await level(call, "location=back"))["on_hand"] == 16


@pytest.mark.slow
async def test_backorder_waits_until_the_watch_reports_its_goods(call):
    created = await call("POST", "/backorders", mugs(12, at_most=12))
    assert (created.status, created.headers["location"]) == (201, "/reservations/1")
    assert (await call("POST", "/backorders", mugs(1, at_most=12))).status == 409
    assert len((await call("GET", "/reservations?state=waiting")).json["items"]) == 1
    assert (await call("POST", "/reservations/1/commit")).code == "insufficient_stock"
    seq = await last_seq(call)
    async with call.stream("GET", f"/watch?after={seq}&kind=backorder_ready") as parts:
        await anext(parts)
        (arrived,) = (await call("POST", "/receive", mugs(3))).json["levels"]
        assert (arrived["waiting"], arrived["available"]) == (12, 1)
        with anyio.fail_after(10):
            event = await anext(part async for part in parts if b"event: change" in part)
    change = json.loads(event.partition(b"event: change\ndata: ")[2].partition(b"\n")[0])
    assert (change["kind"], change["subjects"][0]["id"]) == ("backorder_ready", 1)
    assert (await call("POST", "/reservations/1/commit")).json["state"] == "committed"


@pytest.mark.slow
async def test_late_movement_is_already_counted_unless_the_rule_is_turned_off(call):
    counted = await call("PUT", "/levels/MUG", {"on_hand": 8, "force": True, "reason": "count"})
    earlier = datetime.fromisoformat(counted.json["at"]) - timedelta(hours=1)
    late = {"occurred_at": earlier.isoformat()}
    for path, body in ("/ship", mugs(2)), ("/execute", {"ops": [{"op": "ship", **mugs(2)}]}):
        receipt = (await call("POST", path, body | late)).json
        assert units(receipt["already_counted"]) == {"main": -2}
        assert not (await call("POST", path, body | late | {"late": "apply"})).json[
            "already_counted"
        ]
    assert (await level(call))["on_hand"] == 4


@pytest.mark.slow
async def test_uncertain_stocktake_line_is_applied_with_its_side(call):
    await call("POST", "/counts", idempotency_key="open")
    await call("POST", "/counts/1/record", mugs(4), idempotency_key="first")
    await call("POST", "/receive", mugs(2), idempotency_key="delivery")
    await call("POST", "/counts/1/record", mugs(5, add=True), idempotency_key="second")
    assert (await call("GET", "/counts/1")).json["lines"][0]["uncertain"]
    assert (await call("POST", "/counts/1/apply", idempotency_key="apply")).status == 409
    await call("POST", "/counts/1/apply", {"sides": {"MUG": "counted"}}, idempotency_key="apply")
    assert (await level(call))["on_hand"] == 11


@pytest.mark.slow
async def test_stocktake_lines_can_be_added_to_removed_and_superseded(call):
    async def uncounted():
        return [each["sku"] for each in (await call("GET", "/counts/1/uncounted")).json["items"]]

    await call("POST", "/counts")
    await call("POST", "/counts/1/record", mugs(4))
    assert (await call("POST", "/counts/1/record", mugs(5, add=True))).json[0]["counted"] == 9
    assert await uncounted() == []
    await call("POST", "/counts/1/remove", {"skus": ["MUG"]})
    assert await uncounted() == ["MUG"]
    assert (await call("GET", "/counts/9/uncounted")).status == 404
    await call("POST", "/counts/1/record", mugs(4))
    await call("PUT", "/levels/MUG", {"on_hand": 8, "force": True})
    (line,) = (await call("GET", "/counts/1")).json["lines"]
    assert line["superseded"]
    assert (await call("POST", "/counts/1/apply")).json["superseded"] == [line]


@pytest.mark.slow
async def test_uncounted_since_takes_only_a_time(call):
    await call("POST", "/counts")
    await call("POST", "/counts")
    await call("POST", "/counts/1/record", mugs(4))
    assert (await call("GET", "/counts/2/uncounted?since=2000-01-01T00:00Z")).json["items"] == []
    assert "time" in (await call("GET", "/counts/2/uncounted?since=5")).json["detail"]


@pytest.mark.slow
async def test_uncounted_levels_are_paginated(call):
    await call("PUT", "/items/CUP", {})
    await call("POST", "/receive", {"lines": {"CUP": 1}})
    await call("POST", "/counts")
    first = (await call("GET", "/counts/1/uncounted?limit=1")).json
    second = (await call("GET", f"/counts/1/uncounted?after={first['next']}")).json
    assert [each["sku"] for each in first["items"] + second["items"]] == ["CUP", "MUG"]


@pytest.mark.slow
async def test_items_are_found_by_barcode(call):
    async def found(code):
        return [each["sku"] for each in (await call("GET", f"/barcodes/{code}")).json]

    codes = ["0036000291452", "A/1"]
    assert (await call("PUT", "/items/MUG", {"barcodes": codes})).json["barcodes"] == codes
    await call("PUT", "/items/MUG", {"name": "Mug"})
    await call("PUT", "/items/CUP", {"attributes": {"upc": "036000291452"}})
    assert await found("036000291452") == ["CUP", "MUG"]
    assert (await found("A/1"), await found("other")) == (["MUG"], [])


@pytest.mark.slow
async def test_stock_and_ledger_can_be_read_at_a_seq_or_time(call):
    sale = (await call("POST", "/ship", mugs(3))).json
    await anyio.sleep(5)
    await call("POST", "/ship", mugs(1))
    for at in f"seq:{sale['seq']}", sale["at"], quote(sale["at"].replace("Z", "+00:00")):
        assert (await level(call, f"at={at}"))["on_hand"] == 7
        first = (await call("GET", f"/levels?at={at}&limit=1")).json
        second = (await call("GET", f"/levels?at={at}&after={first['next']}")).json
        assert [each["on_hand"] for each in first["items"] + second["items"]] == [15, 7]
        entries = (await call("GET", f"/ledger?until={at}")).json["items"]
        assert [each["delta"] for each in entries] == [10, 15, -3]
        rows = (await call("GET", f"/exports/levels?at={at}&format=jsonl")).body.splitlines()
        assert [json.loads(row)["on_hand"] for row in rows] == [15, 7]


@pytest.mark.slow
async def test_number_that_could_be_a_year_is_refused(call):
    for path in "/ledger?since", "/levels/MUG?at", "/exports/report?until":
        for number in 1, 2027, 2099:
            refused = await call("GET", f"{path}={number}")
            assert refused.status == 400
            assert f"=seq:{number} for the seq" in refused.json["detail"]


@pytest.mark.slow
async def test_other_numbers_are_seqs(call):
    for until, seq in ("seq:2027", 2027), ("2100", 2100), ("202701", 202701):
        refused = await call("GET", f"/ledger?until={until}")
        assert f"Seq {seq} does not exist yet" in refused.json["detail"]


@pytest.mark.slow
async def test_execute_accepts_the_operations_of_an_order(call):
    sale = (await call("POST", "/purchase", mugs(2))).json["seq"]
    ops = [
        ("put_item", {"sku": "MUG", "barcodes": ["1"]}),
        ("reverse", mugs(1, seq=sale, location="back")),
        ("reserve", mugs(5, locations=BOTH, commit=True)),
        ("amend", mugs(4, reservation=1)),
        *[(op, mugs(1, reservation=1)) for op in ("fulfill", "release")],
        ("backorder", mugs(9, at_most=9)),
        ("open_count", {}),
        ("record_count", mugs(1, count=1, add=True)),
        ("remove_from_count", {"count": 1, "skus": ["MUG"]}),
    ]
    done = await call("POST", "/execute", {"ops": [{"op": op, **rest} for op, rest in ops]})
    assert done.status == 200, done.json
    found = await level(call)
    assert (found["on_hand"], found["committed"], found["waiting"]) == (7, 2, 9)


@pytest.mark.slow
async def test_invalid_input_is_rejected_with_its_cause(call):
    for method, path, body, name in (
        ("POST", "/ship", mugs(1, locations="main"), "locations"),
        ("POST", "/ship", mugs(1, locations=[]), "location"),
        ("POST", "/ship", mugs(1, keep=-1), "keep"),
        ("POST", "/ship", mugs(1, keep=2**70), "keep"),
        ("POST", "/ship", mugs(1, late="never"), "late"),
        ("POST", "/receive", mugs(1, locations=BOTH), "locations"),
        ("POST", "/backorders", mugs(1, at_most=-1), "at_most"),
        ("POST", AMEND, None, "lines"),
        ("POST", "/counts/1/remove", {"skus": "MUG"}, "skus"),
        ("PUT", "/items/MUG", {"barcodes": [36000291452]}, "barcodes"),
        ("GET", "/available/MUG?keep=-1", None, "an int from 0"),
        ("GET", f"/available/MUG?keep={2**63}", None, "an int from 0"),
        ("GET", "/levels?at=yesterday", None, "`at`"),
        ("GET", "/levels/MUG?at=2027-01-31", None, "time zone"),
        ("GET", "/levels/MUG?at=seq:999", None, "999"),
        ("GET", "/exports/levels?at=-1", None, "`at`"),
        ("GET", "/exports/items?at=seq:1", None, "only levels"),
        ("GET", "/ledger?until=2027-01-31T19:00+01:00", None, "%2B"),
    ):
        rejected = await call(method, path, body)
        assert (rejected.status, name in rejected.json["detail"]) == (400, True), rejected.json


def test_openapi_document_offers_if_match_only_where_a_reservation_supports_it():
    conditional = {
        (method, path)
        for path, methods in document()["paths"].items()
        for method, operation in methods.items()
        if "/reservations" in path and "If-Match" in [p["name"] for p in operation["parameters"]]
    }
    assert conditional == {("get", "/reservations/{id}"), ("post", "/reservations/{id}/amend")}


@pytest.mark.slow
async def test_replay_of_a_released_reservation_is_a_conflict(call):
    order = {"lines": {"MUG": 1}}
    await call("POST", "/reservations", order, idempotency_key="order")
    await call("POST", "/reservations/1/release", {})
    again = await call("POST", "/reservations", order, idempotency_key="order")
    assert (again.status, again.json["code"]) == (409, "reservation_closed")


@pytest.mark.slow
async def test_problem_names_the_open_orders_that_prevent_an_adjustment(call):
    await call("POST", "/reservations", {"lines": {"MUG": 7}})
    loss = {"lines": {"MUG": -6}}
    for path, body in ("/adjust", loss), ("/execute", {"ops": [{"op": "adjust", **loss}]}):
        assert b"10 to 4, because open orders have 7" in (await call("POST", path, body)).body


@pytest.mark.slow
async def test_replayed_execute_of_a_released_reservation_is_a_conflict(call):
    order = {"ops": [{"op": "reserve", "lines": {"MUG": 1}}]}
    await call("POST", "/execute", order, idempotency_key="order")
    await call("POST", "/reservations/1/release", {})
    again = await call("POST", "/execute", order, idempotency_key="order")
    assert (again.status, again.json["code"]) == (409, "reservation_closed")


async def test_kit_is_defined_and_sold_over_http(call):
    case = await call("PUT", "/items/CASE", {"components": {"MUG": 4}})
    assert case.json["components"] == {"MUG": 4}
    await call("POST", "/ship", {"lines": {"CASE": 2}}, idempotency_key="sale")
    assert (await level(call))["on_hand"] == 2
    assert (await call("PUT", "/items/CASE", {"components": {"MUG": 0}})).status == 400
    seen = (await call("GET", "/items/CASE")).headers["etag"]
    halved = {"components": {"MUG": 2}}
    refused = await call("PUT", "/items/CASE", halved)
    assert refused.status == 409
    assert "give the reason 'correction'" in refused.json["detail"]
    corrected = await call("PUT", "/items/CASE", halved | {"reason": "correction"})
    assert corrected.json["components"] == {"MUG": 2}
    assert (await call("PUT", "/items/CASE", {"name": "Case"}, if_match=seen)).status == 412


async def test_order_is_taken_back_once_and_never_beyond_its_shipments(call):
    order = {"order": "1001"}
    till = holder(call, "sell")
    assert (await call("POST", "/take-back", order)).status == 404
    for _parcel in range(2):
        await call("POST", "/ship", mugs(3, reference="1001"))
    for _ in range(2):
        body = order | mugs(4, location="back")
        assert (await till("POST", "/take-back", body, idempotency_key="return")).status == 200
    assert (await level(call, "location=back"))["on_hand"] == 19
    for wrong in {}, {"order": ""}, {"order": 1001}, order | {"lines": {}}, order | {"lines": []}:
        assert (await call("POST", "/take-back", wrong)).code == "invalid_request", wrong
    excess = await call("POST", "/take-back", order | mugs(3))
    assert (excess.status, excess.code) == (409, "quantity_exceeded")
    assert (await call("POST", "/execute", {"ops": [{"op": "take_back"} | order]})).status == 200
    assert (await level(call))["on_hand"] == 6


def test_openapi_describes_returns_and_corrections():
    schemas = document()["components"]["schemas"]
    assert schemas["TakeBack"]["required"] == ["order"]
    assert schemas["TakeBack"]["properties"]["order"]["type"] == "string"
    assert "correction" in schemas["ItemChange"]["properties"]["reason"]["description"]
