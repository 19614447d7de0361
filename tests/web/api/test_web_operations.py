"""HTTP coverage of the client's API, including `execute`, administration and metrics."""

import inspect
import json
import shutil
import subprocess

import pytest

from distinv import InventoryClient, Page
from distinv.api.json_values import as_json
from distinv.web import app

pytestmark = pytest.mark.anyio


def test_every_client_method_has_a_route():
    methods = {name for name, _ in inspect.getmembers(InventoryClient, inspect.isfunction)}
    missing = {name for name in methods if name[0] != "_"} - {each.name for each in app.OPERATIONS}
    under_other_names = {"hold", "resolve", "status", "counters", "check_commits"}
    under_other_names |= {name for name in methods if name.startswith("iter_")}
    under_other_names.add("decommission_server")  # Its released operation id is `dismiss_server`.
    under_other_names.add("set_reorder_point")
    under_other_names.add("shortfalls")  # This is `/levels?short=true`.
    without_route = {"add_key", "use_key", "drop_key", "limits", "open", "aclose", "undo_import"}
    assert missing == under_other_names | without_route


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_execute_applies_many_kinds_of_operation_atomically(call):
    one = {"lines": {"CUP": 1}}
    seq = (await call("POST", "/receive", {"lines": {"MUG": 1}})).json["seq"]
    ops = [
        ("put_item", {"sku": "CUP", "if_version": 0}),
        ("put_item", {"sku": "X"}),
        ("delete_item", {"sku": "X"}),
        ("set_thresholds", {"sku": "CUP", "reorder_point": 1}),
        ("put_location", {"name": "x"}),
        ("delete_location", {"name": "x"}),
        ("put_location", {"name": "back"}),
        ("set_on_hand", {"sku": "CUP", "on_hand": 9, "force": True}),
        *[(op, one) for op in ("receive", "ship", "purchase", "adjust", "reserve", "reserve")],
        ("transfer", {**one, "source": "main", "destination": "back"}),
        *[(op, {"reservation": 1}) for op in ("extend", "commit", "fulfill")],
        ("release", {"reservation": 2}),
        *[("open_count", {})] * 2,
        ("record_count", {"count": 1, "lines": [{"sku": "PLATE", "quantity": 4}]}),
        ("apply_count", {"count": 1}),
        ("discard_count", {"count": 2}),
        ("reverse", {"seq": seq}),
    ]
    sent = [{"op": op, **rest} for op, rest in ops]
    rejected = await call(
        "POST", "/execute", {"ops": [*sent, {"op": "ship", "lines": {"MUG": 99}}]}
    )
    assert rejected.code == "insufficient_stock", rejected.json
    assert (await call("GET", "/items/CUP")).status == 404
    assert (await call("POST", "/execute", {"ops": sent})).status == 200
    for path, available in ("CUP", 8), ("CUP?location=back", 1), ("PLATE", 4), ("MUG", 5):
        assert (await call("GET", f"/available/{path}")).json["available"] == available


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_reorder_points_can_be_read(call):
    await call("PUT", "/reorder-points/MUG", {"reorder_point": 2})
    for sku, point in ("MUG", 2), ("PLATE", None):
        found = await call("GET", f"/reorder-points/{sku}")
        assert found.json == {"sku": sku, "reorder_point": point}
    assert (await call("GET", "/reorder-points/CUP")).code == "unknown_item"
    listed = (await call("GET", "/reorder-points")).json["items"]
    assert listed == [{"sku": "MUG", "available": 5, "reorder_point": 2}]


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_duplicate_sku_in_a_json_body_is_rejected(call):
    body = b'{"lines": {"MUG": 1, "MUG": 2}}'
    rejected = await call("POST", "/ship", body=body, content_type="application/json")
    assert (rejected.status, rejected.json["detail"][:20]) == (400, "Duplicate key 'MUG':")


@pytest.mark.slow
@pytest.mark.parametrize("server_count", [3])
async def test_admin_routes_revoke_and_transfer_leadership(call, distinv_cluster):
    assert (await call("GET", "/whoami")).json["name"] is None
    assert (await call("PUT", "/revocations/till-7")).json == {"used_lately": False}
    assert [each["name"] for each in (await call("GET", "/revocations")).json] == ["till-7"]
    assert (await call("DELETE", "/revocations/till-7")).status == 204
    assert (await call("GET", "/revocations")).json == []
    other = (await distinv_cluster.followers())[0]
    assert (await call("POST", "/cluster/hand-over", {"server": other.name})).status == 204
    assert await distinv_cluster.leader() is other
    for order in ("promote", "remove", "leave"):
        assert (await call("POST", f"/cluster/{order}", {"server": "nobody"})).status == 404


async def test_import_asks_about_a_note_received_by_hand(call):
    await call("POST", "/receive", {"lines": {"MUG": 7}, "reference": "DN-1"})
    body = b"reference,sku,quantity\nDN-1,MUG,7\n"
    asked = await call("POST", "/imports/receive?dry_run=true&happened=true", body=body)
    skipping = asked.json["questions"][0]["answers"][0]["usage"]
    report = await call("POST", f"/imports/receive?{skipping}", body=body)
    assert (report.json["applied"], report.json["without_effect"]) == (0, 1)


async def test_import_offers_and_saves_the_names_of_rows_without_a_sku(call):
    body = b"sku,name,on_hand\nMUG,Mug,5\n,Linen apron,4\n"
    asked = await call("POST", "/imports/set?dry_run=true", body=body)
    usage = asked.json["questions"][0]["answers"][0]["usage"]
    assert "missing_skus=name" in usage
    report = await call("POST", "/imports/set?missing_skus=name&occurred_at=now", body=body)
    assert report.json["new_items"] == ["Linen apron"]
    assert report.json["layout"]["missing_skus"] == "name"


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_exported_workbook_can_be_imported(call):
    book = await call("GET", "/exports/levels?format=xlsx")
    assert "spreadsheetml" in book.headers["content-type"]
    await call("POST", "/ship", {"lines": {"MUG": 2}})
    asked = await call("POST", "/imports/set?dry_run=true", body=book.body)
    restoring = asked.json["questions"][0]["answers"][1]["usage"]
    preview = await call("POST", f"/imports/set?dry_run=true&{restoring}", body=book.body)
    assert preview.json["largest_changes"] == [
        {"sku": "MUG", "location": "main", "before": 3, "after": 5}
    ]


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_web_metrics_count_requests_and_pass_promtool(call):
    await call("POST", "/ship", {"lines": {"MUG": 99}})
    text = (await call("GET", "/metrics")).body
    assert b'distinv_http_requests_total{code="409",operation="ship"} 1.0' in text
    assert b"\ndistinv_client_retries_total " in text
    if shutil.which("promtool") is None:
        pytest.skip("promtool is not installed")
    ran = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True)
    assert (ran.returncode, ran.stdout + ran.stderr) == (0, b"")


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_outcome_receipt_includes_levels(call):
    sold = await call("POST", "/ship", {"lines": {"MUG": 1}}, idempotency_key="a")
    assert (await call("GET", "/outcomes/a")).json["receipt"]["levels"] == sold.json["levels"] != []


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_location_is_reopened_only_on_request(call):
    for sent, sellable in ({"sellable": None}, False), ({}, False), ({"sellable": True}, True):
        ops = {"ops": [{"op": "put_location", "name": "ö", **sent}]}
        for request in ("PUT", "/locations/%C3%B6", sent), ("POST", "/execute", ops):
            await call("PUT", "/locations/%C3%B6", {"sellable": False})
            assert (await call(*request)).status == 200
            assert (await call("GET", "/locations")).json[1]["sellable"] == sellable
    assert (await call("PUT", "/locations/new", {})).json["sellable"]
    schemas = (await call("GET", "/openapi.json")).json["components"]["schemas"]
    described = schemas["LocationChange"]["properties"]["sellable"]
    assert {"type": "null"} in described["anyOf"]


@pytest.mark.slow
async def test_watch_event_includes_the_ledger_entries_of_every_order(call):
    ops = [{"op": "ship", "lines": {"MUG": 1}, "reference": order} for order in ("a", "b")]
    seq = (await call("POST", "/execute", {"ops": ops})).json["seq"]
    async with call.stream("GET", f"/watch?after={seq - 1}") as parts:
        await anext(parts)
        change = json.loads((await anext(parts)).partition(b"data: ")[2].partition(b"\n")[0])
    assert [entry["reference"] for entry in change["entries"]] == ["a", "b"]
    schemas = (await call("GET", "/openapi.json")).json["components"]["schemas"]
    assert set(schemas["Change"]["properties"]) == set(change)


def test_ledger_page_says_when_older_entries_are_archived():
    assert b'"archived_to":7' in as_json(Page((), None, 9, 7))
    assert b"archived_to" not in as_json(Page((), None, 9))
