"""No operation runs if part of its request is missing or would be ignored."""

import re

import pytest
from support.web.asgi_caller import Caller
from support.web.every_operation import every_request, last_seq

from distinv.web import app, bodies, make_app

pytestmark = pytest.mark.anyio


@pytest.mark.slow
@pytest.mark.parametrize(
    "headers", [{"content_length": "99"}, {"transfer_encoding": "chunked", "upgrade": "h2c"}]
)
async def test_every_operation_rejects_an_incomplete_body(call, headers):
    before = await last_seq(call)
    for operation, path, _ in every_request():
        rejected = await call(operation.method, path, **headers)
        assert (rejected.status, rejected.code) == (400, "incomplete_body"), path
    assert await last_seq(call) == before


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_every_operation_rejects_unknown_parameters_and_fields(call):
    before = await last_seq(call)
    for operation, path, value in every_request():
        unknown = f"{path}{'&' if '?' in path else '?'}locaton=back"
        rejections = [await call(operation.method, unknown, value)]
        if not operation.takes_file:
            rejections.append(await call(operation.method, path, {**(value or {}), "locaton": "x"}))
        for rejected in rejections:
            assert rejected.status == 400, path
            assert "locaton" in rejected.json["detail"]
    assert await last_seq(call) == before


@pytest.mark.slow
async def test_unreadable_upload_returns_400_without_a_local_path(call):
    for query in "format=xlsx", "encoding=none", "encoding=utf-32":
        rejected = await call("POST", f"/imports/receive?{query}", body=b"sku,quantity\nMUG,1\n")
        assert rejected.status == 400
        assert "/file." not in rejected.json["detail"]


@pytest.mark.slow
async def test_import_report_has_doubts_with_answers_as_parameters(call):
    body = b"SKU,Name,Case barcode,In stock\nPOT,Tea pot,4012345678901,7\n"
    (doubt,) = (await call("POST", "/imports/set?dry_run=true", body=body)).json["doubts"]
    confirming = doubt["answers"][-1]["usage"]
    report = (await call("POST", f"/imports/set?dry_run=true&{confirming}", body=body)).json
    assert (confirming, report["doubts"]) == ("map=Case%20barcode=", [])


@pytest.mark.slow
async def test_upload_returns_507_if_the_disk_is_full(call, monkeypatch):
    async def disk_is_full(*_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(bodies.Upload, "copy_to", disk_is_full)
    assert (await call("POST", "/imports/receive", body=b"x")).status == 507


async def test_concurrent_imports_are_limited(distinv_cluster, monkeypatch):
    monkeypatch.setattr(app, "IMPORTS_MAX", 0)
    async with distinv_cluster.client() as client:
        call = Caller(make_app(client, needs_credential=False))
        rejected = await call("POST", "/imports/receive", body=b"x")
        assert (rejected.status, rejected.json["retryable"]) == (429, True)
        assert (await call("GET", "/items")).status == 200


@pytest.mark.slow
async def test_import_without_stock_names_the_parameter_happened(call):
    body = b"sku,quantity\nMUG,-5000\n"
    refused = await call("POST", "/imports/adjust", body=body)
    assert (refused.status, refused.json["code"]) == (422, "import_rejected")
    assert "happened=true" in refused.json["report"]["notes"][-1]
    report = (await call("POST", "/imports/adjust?happened=true&dry_run=true", body=body)).json
    assert [line["sku"] for line in report["new_shortfalls"]] == ["MUG"]


@pytest.mark.slow
async def test_import_replaces_another_and_records_only_a_given_file_name(call):
    wrong = await call("POST", "/imports/receive", body=b"sku,quantity\nMUG,120\n")
    path = f"/imports/receive?replaces={wrong.json['import_id']}&file_name=note.csv"
    body = b"sku,quantity\nMUG,12\n"
    (change,) = (await call("POST", f"{path}&dry_run=true", body=body)).json["largest_changes"]
    assert (change["before"], change["after"]) == (125, 17)
    assert [(await call("POST", path, body=body)).json["applied"] for _ in range(2)] == [1, 0]
    ledger = (await call("GET", "/ledger?sku=MUG")).body.decode()
    assert re.findall(r"file=(\S+)", ledger) == ["note.csv"]
    unknown = await call("POST", "/imports/receive?replaces=unknown", body=body)
    assert unknown.status == 404
