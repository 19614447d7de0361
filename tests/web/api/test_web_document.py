"""The OpenAPI document describes what the API sends, in a form that generators can use."""

import json

import pytest
from jsonschema_rs import Draft202012Validator
from support.web.asgi_caller import Caller
from support.web.every_operation import every_request

from distinv import errors, new_key
from distinv.credentials import make_claims
from distinv.http_errors import problem_of
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app
from distinv.web.openapi import RESPONSE_HEADERS, document
from distinv.wire.keyring import make_credential

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.parametrize("anyio_backend", [jumping_clock("asyncio")]),
]

SCHEMAS = document()["components"]["schemas"]


def check(value, schema):
    """Validate a value, and also reject fields that the document does not describe."""
    closed = {name: {"additionalProperties": False, **each} for name, each in SCHEMAS.items()}
    closed["WatchEvent"] = SCHEMAS["WatchEvent"]
    Draft202012Validator({**schema, "components": {"schemas": closed}}).validate(value)


@pytest.mark.slow
@pytest.mark.parametrize("server_count", [3])
async def test_every_response_has_only_documented_fields_and_headers(call):
    for operation, path, value in every_request():
        if operation.media == "application/json" and not path.startswith("/cluster/"):
            answer = await call(operation.method, path, value)
            responses = document()["paths"][operation.path][operation.method.lower()]["responses"]
            described = responses.get(str(answer.status), responses["default"])
            sent = {name for name in RESPONSE_HEADERS if name.lower() in answer.headers}
            assert sent <= described["headers"].keys(), path
            if answer.body:
                check(answer.json, described["content"][answer.headers["content-type"]]["schema"])


@pytest.mark.slow
async def test_every_exception_and_event_matches_its_schema(call):
    for kind in vars(errors).values():
        if isinstance(kind, type) and issubclass(kind, errors.DistinvError):
            check(problem_of(kind(seq=1)).body, {"$ref": "#/components/schemas/Problem"})
    async with call.stream("GET", "/watch?after=0") as parts:
        await anext(parts)
        for text in (await anext(parts)).decode().strip().split("\n\n"):
            fields = dict(line.split(": ", 1) for line in text.splitlines())
            event = {"event": fields["event"], "data": json.loads(fields["data"])}
            check(event, {"$ref": "#/components/schemas/WatchEvent"})


async def test_document_has_the_forms_that_generators_need():
    assert '"default":' not in json.dumps(SCHEMAS)
    assert SCHEMAS["Level"]["properties"]["reserved"]["description"].startswith("Units in held")
    assert "in seconds" in SCHEMAS["Reserve"]["properties"]["ttl"]["description"]
    assert {"insufficient_stock", "cross_site"} < set(SCHEMAS["ErrorCode"]["enum"])
    upload = document()["paths"]["/imports/{kind}"]["post"]
    assert "receive" in upload["parameters"][0]["schema"]["enum"]
    (body,) = upload["requestBody"]["content"].values()
    assert body["schema"]["format"] == "binary"


@pytest.mark.slow
async def test_import_of_counts_names_the_missing_parameter(call):
    assert "`count=ID`" in (await call("POST", "/imports/count", body=b"MUG\n")).json["detail"]


async def test_subclass_of_an_error_keeps_its_details():
    class SoldOut(errors.InsufficientStock):
        def __init__(self, basket):
            super().__init__()

    assert problem_of(SoldOut("a")).body["shortages"] == []


@pytest.mark.slow
@pytest.mark.parametrize("server_count", [3])
async def test_ids_have_string_forms_that_are_accepted_as_input(call, distinv_cluster):
    status = (await call("GET", "/cluster")).json
    assert status["cluster_id_str"] == str(status["cluster_id"])
    for spelled in str, "{:016x}".format, int:
        status = (await call("GET", "/cluster")).json
        other = next(each for each in status["servers"] if each["name"] != status["leader"])
        assert other["node_str"] == str(other["node"])
        handed = await call("POST", "/cluster/hand-over", {"server": spelled(other["node"])})
        assert (handed.status, (await distinv_cluster.leader()).name) == (204, other["name"])
    for unknown in "1", -1, 10**30:
        assert (await call("POST", "/cluster/promote", {"server": unknown})).status in (400, 404)


@pytest.mark.slow
@pytest.mark.parametrize("server_count", [3])
async def test_switch_route_changes_the_election(call):
    assert (await call("POST", "/cluster/switch", {"election": "ring"})).status == 204
    assert (await call("GET", "/cluster")).json["election"] == "ring"
    assert (await call("POST", "/cluster/switch", {})).status == 400


@pytest.mark.slow
async def test_error_lists_every_unknown_sku(call):
    odd = "it's \"B\\"
    lines = {"A": 1, "MUG": 1, odd: 1}
    ops = [
        {"op": "put_item", "sku": "NEW"},
        {"op": "receive", "lines": {"NEW": 1, odd: 1}},
        {"op": "set_thresholds", "sku": "A", "reorder_point": 1},
    ]
    for request, skus in (
        (("POST", "/ship", {"lines": lines}), ["A", odd]),
        (("POST", "/reservations", {"lines": [{"sku": s, "quantity": 1} for s in "BAB"]}), [*"BA"]),
        (("POST", "/execute", {"ops": ops}), [odd, "A"]),
        (("GET", "/basket?sku=MUG&sku=B&sku=A"), ["B", "A"]),
        (("GET", "/items/it's%20%22B%5C"), [odd]),
        (("GET", "/available/A"), ["A"]),
    ):
        rejected = await call(*request)
        assert (rejected.code, rejected.json["skus"]) == ("unknown_item", skus), request


@pytest.mark.slow
async def test_error_names_the_first_unknown_sku_without_the_right_to_read():
    key = new_key()
    till = make_credential(key, make_claims("till", "sell"))
    async with MemoryCluster(1, key=key) as cluster, cluster.client(None, key=till) as client:
        rejected = await Caller(make_app(client, needs_credential=False))(
            "POST", "/ship", {"lines": {"A": 1, "B": 1}}
        )
    assert (rejected.status, rejected.json["skus"]) == (404, ["A"])


def differences(first, second):
    """Yield the innermost pairs of values in which two documents differ."""
    if isinstance(first, dict) and first.keys() == second.keys():
        for key in first:
            yield from differences(first[key], second[key])
    elif first != second:
        yield first, second


@pytest.mark.slow
async def test_openapi_lists_differs_only_by_omitting_the_map_form_of_lines(call):
    as_map = {"type": "object", "additionalProperties": {"type": "integer", "format": "int64"}}
    as_list = {"type": "array", "items": {"$ref": "#/components/schemas/LineWanted"}}
    null = {"type": "null"}
    variant = (await call("GET", "/openapi-lists.json")).json
    full = (await call("GET", "/openapi.json")).json

    changes = list(differences(full, variant))
    assert len(changes) == json.dumps(full).count(json.dumps(as_list))
    assert changes
    for before, after in changes:
        if isinstance(before, list):  # These are the choices of a field that may be null.
            assert before == [as_map, as_list, null]
            assert after == [as_list, null]
        else:
            assert before.pop("anyOf") == [as_map, as_list]
            assert after == before | as_list


@pytest.mark.slow
async def test_openapi_lists_needs_no_credential(call):
    assert (await call("GET", "/items", host="other.example")).status == 421
    assert (await call("GET", "/openapi-lists.json", host="other.example")).status == 200
