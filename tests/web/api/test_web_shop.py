"""Typical workflows of a web shop over HTTP."""

import pytest
from starlette.applications import Starlette
from starlette.routing import Mount
from support.files.exports import without_time
from support.web.asgi_caller import Caller

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

BASKET = {"lines": {"MUG": 2, "PLATE": 1}, "reason": "sold", "reference": "order 7"}


async def test_ship_with_an_idempotency_key_is_applied_once(call: Caller) -> None:
    first = await call("POST", "/ship", BASKET, idempotency_key="order-7")
    again = await call("POST", "/ship", BASKET, idempotency_key="order-7")
    assert (first.status, again.status) == (200, 200)
    assert (first.json["replayed"], again.json["replayed"]) == (False, True)
    assert [level["on_hand"] for level in again.json["levels"]] == [3, 0]
    rejected = await call("POST", "/ship", {"lines": {"MUG": 4, "PLATE": 2}})
    assert (rejected.status, rejected.code) == (409, "insufficient_stock")
    assert rejected.headers["content-type"] == "application/problem+json"
    assert [(each["sku"], each["available"]) for each in rejected.json["shortages"]] == [
        ("MUG", 3),
        ("PLATE", 0),
    ]
    became = await call("GET", "/outcomes/order-7")
    assert became.json["outcome"] == "applied"
    await call(
        "POST", "/ship", {"lines": {"MUG": 1}}, idempotency_key="ö".encode().decode("latin-1")
    )
    assert (await call("GET", "/outcomes/%C3%B6")).json["outcome"] == "applied"
    assert (await call("GET", "/outcomes/order-8")).json["outcome"] == "none"
    (entry, _) = (await call("GET", "/ledger?reference=order%207")).json["items"]
    assert (entry["delta"], entry["actor"]) == (-2, "web")


async def test_reservation_lifecycle_over_http(call: Caller) -> None:
    made = await call("POST", "/reservations", {"lines": [{"sku": "MUG", "quantity": 1}]})
    assert made.status == 201
    path = made.headers["location"]
    assert (await call("POST", f"{path}/extend", {"ttl": 60})).json["state"] == "held"
    assert (await call("POST", f"{path}/commit")).json["state"] == "committed"
    assert (await call("POST", f"{path}/fulfill", {"note": "sent"})).json["state"] == "fulfilled"
    closed = await call("POST", f"{path}/release")
    assert (closed.status, closed.json["state"]) == (409, "fulfilled")
    assert (await call("GET", path)).json["state"] == "fulfilled"
    assert (await call("GET", "/levels/MUG")).json["on_hand"] == 4


async def test_stocktake_lifecycle_over_http(call: Caller) -> None:
    path = (await call("POST", "/counts", {})).headers["location"]
    (line,) = (await call("POST", f"{path}/record", {"lines": {"MUG": 4}})).json
    assert (line["expected"], line["variance"]) == (5, -1)
    assert (await call("POST", f"{path}/apply")).json["levels"][0]["on_hand"] == 4
    assert (await call("GET", path)).json["state"] == "applied"
    assert (await call("POST", f"{path}/discard")).code == "already_exists"
    assert len((await call("GET", "/counts")).json["items"]) == 1


async def test_locations_and_reorder_points_over_http(call: Caller) -> None:
    assert (await call("PUT", "/locations/shop%2F1", {})).json["name"] == "shop/1"
    moved = {"lines": {"MUG": 2}, "source": "main", "destination": "shop/1"}
    seq = (await call("POST", "/transfer", moved)).json["seq"]
    assert (await call("GET", "/levels/MUG?location=shop/1")).json["on_hand"] == 2
    assert (await call("DELETE", "/locations/shop/1")).code == "item_not_empty"
    assert (await call("POST", f"/reverse/{seq}")).status == 200
    assert (await call("DELETE", "/locations/shop/1")).status == 200
    assert len((await call("GET", "/locations")).json) == 1
    await call("PUT", "/reorder-points/PLATE", {"reorder_point": 3})
    (low,) = (await call("GET", "/low-stock")).json["items"]
    assert (low["sku"], low["available"]) == ("PLATE", 1)
    await call("POST", "/adjust", {"lines": {"PLATE": -1}, "reason": "damaged"})
    await call("POST", "/purchase", {"lines": {"MUG": 5}})
    found = (await call("GET", "/basket?sku=MUG&sku=PLATE")).json
    assert [level["available"] for level in found] == [0, 0]
    assert (await call("DELETE", "/items/PLATE")).status == 200
    assert len((await call("GET", "/digest")).json["value"]) == 16


async def test_lists_are_paginated(call: Caller) -> None:
    path, skus = "/levels?limit=1", []
    while True:
        page = (await call("GET", path)).json
        skus += [level["sku"] for level in page["items"]]
        if page["next"] is None:
            break
        path = f"/levels?limit=1&after={page['next']}"
    assert skus == ["MUG", "PLATE"]
    assert (await call("GET", "/items?prefix=PL")).json["items"][0]["sku"] == "PLATE"
    assert (await call("GET", "/items?after=nonsense")).code == "invalid_request"


async def test_set_on_hand_requires_a_matching_precondition(call: Caller) -> None:
    seen = (await call("GET", "/levels/MUG")).headers["etag"]
    assert (await call("GET", "/levels/MUG", if_none_match=seen)).status == 304
    assert (await call("PUT", "/levels/MUG", {"on_hand": 9})).status == 428
    assert (await call("PUT", "/levels/MUG", {"on_hand": 9}, if_match=seen)).status == 200
    stale = await call("PUT", "/levels/MUG", {"on_hand": 8}, if_match=seen)
    assert (stale.status, stale.json["current"]["on_hand"]) == (412, 9)
    stale = await call("PUT", "/levels/MUG", {"on_hand": 8, "if_on_hand": 5})
    assert (stale.status, stale.code) == (409, "stale_version")
    assert (await call("PUT", "/levels/MUG", {"on_hand": 8, "force": True})).status == 200
    assert (await call("PUT", "/items/MUG", {}, if_none_match="*")).status == 412
    assert (await call("PUT", "/items/MUG", {}, if_match="W/x")).status == 400


async def test_watch_resumes_from_last_event_id(call: Caller) -> None:
    async def events(count: int, **headers: str) -> list[dict[str, str]]:
        found: list[dict[str, str]] = []
        async with call.stream("GET", "/watch?after=0&kind=ship&kind=receive", **headers) as parts:
            status, _ = await anext(parts)
            assert status == 200
            while len(found) < count:
                lines = (await anext(parts)).decode().strip().split("\n")
                event = dict(line.split(": ", 1) for line in lines)
                found += [event] if event["event"] == "change" else []
        return found

    (first,) = await events(1)
    assert '"kind":"receive"' in first["data"]
    await call("POST", "/ship", {"lines": {"MUG": 1}})
    (second,) = await events(1, last_event_id=first["id"])
    assert '"kind":"ship"' in second["data"]
    wrong = await call("GET", "/watch?after=elsewhere")
    assert (wrong.status, wrong.code) == (400, "invalid_request")


async def test_import_and_export_over_http(call: Caller) -> None:
    rows = b"sku,quantity\nMUG,3\nPLATE,4\n"
    tried = await call("POST", "/imports/receive?dry_run=true", body=rows)
    assert tried.json["level_change_count"] == 2
    assert (await call("GET", "/levels/MUG")).json["on_hand"] == 5
    done = await call("POST", "/imports/receive", body=rows, idempotency_key="monday")
    again = await call("POST", "/imports/receive", body=rows, idempotency_key="monday")
    assert (done.json["applied"], again.json["replayed"]) == (2, 2)
    exported = await call("GET", "/exports/levels")
    assert without_time(exported.body).splitlines()[1:] == ['"MUG","main",8', '"PLATE","main",5']
    assert (await call("GET", "/exports/levels?format=jsonl")).body.count(b"\n") == 2
    assert (
        (await call("HEAD", "/exports/levels")).body == (await call("HEAD", "/watch")).body == b""
    )
    assert "expected one of" in (await call("POST", "/imports/nonsense", body=rows)).json["detail"]
    assert "expected one of" in (await call("GET", "/exports/nonsense")).json["detail"]


async def test_app_can_be_mounted_in_another_application(call: Caller) -> None:
    app = Starlette(routes=[Mount("/stock", call.app), Mount("/shops/{shop}/stock", call.app)])
    mounted = Caller(app, authorization="Basic its-own")
    assert (await mounted("GET", "/shops/7/stock/levels/MUG")).json["sku"] == "MUG"
    made = await mounted("POST", "/stock/reservations", {"lines": {"MUG": 1}})
    assert made.headers["location"] == "/stock/reservations/1"
    assert (await mounted("GET", made.headers["location"])).json["state"] == "held"
    assert (await mounted("GET", "/stock/openapi.json")).json["servers"] == [{"url": "/stock"}]
