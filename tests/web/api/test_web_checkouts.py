"""The routes under /checkouts."""

from inspect import signature
from unittest.mock import DEFAULT, patch
from urllib.parse import quote

import anyio
import pytest
from support.web.asgi_caller import Caller
from support.web.every_operation import last_seq

from distinv import Checkout, NoLeader, OutcomeUnknown, new_key
from distinv.api import paging
from distinv.api.backend import backend_of
from distinv.credentials import make_claims
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import checkouts, make_app
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

KEY = new_key()
ORDER = "/checkouts/web/7"
CANCELLED = {"state": "cancelled"}
ORIGIN = "https://shop.example"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def cluster():
    async with MemoryCluster(1, key=KEY) as cluster:
        yield cluster


@pytest.fixture
async def client(cluster):
    async with cluster.client() as client:
        await client.put_item("MUG")
        await client.put_location("back")
        await client.receive({"MUG": 3})
        await client.receive({"MUG": 3}, location="back")
        yield client


@pytest.fixture
def call(client):
    return Caller(make_app(client, needs_credential=False, origins=[ORIGIN]))


def placed(quantity, **fields):
    return {"state": "placed", "lines": {"MUG": quantity}, **fields}


def mugs(response):
    assert response.status == 200, response.json
    return [response.json[name].get("MUG", 0) for name in ("reserved", "waiting", "shipped")]


@pytest.mark.slow
async def test_checkout_retry_after_a_crash_replaces_the_basket_under_any_key(call, client):
    for key, quantity in ("a", 2), ("b", 2), ("a", 3), ("a", 1):
        response = await call("PUT", ORDER, placed(quantity), idempotency_key=key)
        assert mugs(response) == [quantity, 0, 0]
        assert (await client.level("MUG")).committed == quantity
    rejected = await call("PUT", ORDER, placed(4))
    assert (rejected.status, rejected.code) == (409, "insufficient_stock")
    assert mugs(await call("GET", ORDER)) == [1, 0, 0]


@pytest.mark.slow
async def test_checkout_shows_reserved_waiting_and_shipped_units(call):
    unknown = await call("GET", ORDER)
    assert (mugs(unknown), unknown.json["version"]) == ([0, 0, 0], 0)
    preorder = placed(7, preorder=True)
    assert mugs(await call("PUT", ORDER, preorder)) == [3, 4, 0]
    parcel = [{"sku": "MUG", "quantity": 1}]
    assert mugs(await call("PUT", ORDER, preorder | {"shipped": parcel})) == [2, 4, 1]
    assert (await call("GET", "/checkouts/web")).json["orders"] == [
        {"order": "7", "reserved": {"MUG": 2}, "waiting": {"MUG": 4}, "has_shipments": True}
    ]
    before = await last_seq(call)
    assert mugs(await call("PUT", ORDER, placed(1, state="pending"))) == [2, 4, 1]
    assert await last_seq(call) == before
    assert mugs(await call("PUT", ORDER, CANCELLED)) == [0, 0, 1]


@pytest.mark.slow
async def test_checkout_uses_locations_and_keep(call):
    settings = {"locations": ["back", "main"], "keep": 1}
    assert (await call("PUT", ORDER, placed(5, **settings))).code == "insufficient_stock"
    assert mugs(await call("PUT", ORDER, placed(4, **settings))) == [4, 0, 0]


@pytest.mark.slow
@pytest.mark.parametrize("source", [ORDER, "/checkouts/web"])
async def test_outdated_answer_cannot_release_a_later_checkout(call, source):
    async def answer():
        return CANCELLED | {"if_version": (await call("GET", source)).json["version"], "grace": 0}

    for _ in "unknown order", "same basket again":
        outdated = await answer()
        order = await call("PUT", ORDER, placed(2))
        rejected = await call("PUT", ORDER, outdated)
        assert (rejected.status, rejected.code) == (409, "stale_version")
        assert rejected.json["current"] == order.json["version"]
        assert mugs(await call("GET", ORDER)) == [2, 0, 0]
    current = await answer()
    await call("PUT", "/checkouts/web/8", placed(1))
    assert mugs(await call("PUT", ORDER, current)) == [0, 0, 0]


@pytest.mark.slow
async def test_checkout_answer_has_the_default_grace_of_python(call):
    assert signature(Checkout.reconcile).parameters["grace"].default == checkouts.GRACE_S
    version = (await call("PUT", ORDER, placed(2))).json["version"]
    assert mugs(await call("PUT", ORDER, CANCELLED | {"if_version": version})) == [2, 0, 0]


@pytest.mark.slow
async def test_checkout_order_numbers_are_those_of_python(call, client):
    for number in "2027/01//7/", "/7", "a:b", "Nº 7?#%2F", "注文", "e\u0301":
        path = f"/checkouts/web/{quote(number, safe='')}"
        assert (await call("PUT", path, placed(3))).json["order"] == number
        (listed,) = (await call("GET", "/checkouts/web")).json["orders"]
        assert listed["order"] == number
        await Checkout(client, "web").cancel(number)
        assert mugs(await call("GET", path)) == [0, 0, 0]


@pytest.mark.slow
async def test_checkout_listing_has_all_orders_of_its_shop_for_a_query_per_page(call, client):
    await client.receive({"MUG": 10_000})
    await Checkout(client, "web2").reserve("other", {"MUG": 1})
    numbers = [str(number) for number in range(paging.PAGE_ROWS + 1)]
    for number in numbers:
        await client.reserve({"MUG": 1}, commit=True, reference=f"checkout:web:{number}")
    backend = backend_of(client)
    with patch.object(backend, "query", wraps=backend.query) as query:
        listing = await call("GET", "/checkouts/web")
    assert [row["order"] for row in listing.json["orders"]] == numbers
    assert 0 < query.call_count <= 5


@pytest.mark.slow
async def test_invalid_checkout_is_rejected(call):
    for path, body in (
        ("/checkouts/a:b/7", placed(1)),
        ("/checkouts/web/", placed(1)),
        (ORDER + "7" * 1000, placed(1)),
        (ORDER, {"state": "placed"}),
        (ORDER, placed(1, state="paid")),
        (ORDER, placed(-1)),
        (ORDER, placed(10**19)),
        (ORDER, placed(1, grace=0)),
        (ORDER, placed(1, if_version=-1)),
        (ORDER, placed(1, if_version=0, grace=1e300)),
        (ORDER, placed(1, locations=[])),
        (ORDER, placed(1, keep=-1)),
        (ORDER, placed(1, keep=10**30)),
        (ORDER, placed(1, since="2027-01-01T00:00:00")),
        (ORDER, placed(1, parcels=[{"lines": {"MUG": 1}}])),
    ):
        rejected = await call("PUT", path, body)
        assert rejected.status == 400, (path, body, rejected.json)
    assert (await call("GET", "/checkouts/web")).json["orders"] == []


@pytest.mark.slow
async def test_checkout_error_lists_every_unknown_sku(call):
    await call("PUT", ORDER, placed(1))
    lines = {"A": 1, "MUG": 1, "B": 1}
    for body in (
        {"state": "placed", "lines": lines},
        CANCELLED | {"shipped": lines},
        CANCELLED | {"parcels": [{"occurred_at": "2020-01-01T00:00:00Z", "lines": lines}]},
    ):
        assert (await call("PUT", ORDER, body)).json["skus"] == ["A", "B"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "first_status"), [(NoLeader(), 503), (OutcomeUnknown(idempotency_key="step"), 504)]
)
async def test_half_applied_checkout_is_a_504_without_a_link(call, client, error, first_status):
    await call("PUT", ORDER, placed(3), idempotency_key="a")
    body = CANCELLED | {"shipped": {"MUG": 1}}
    backend = backend_of(client)
    with patch.object(backend, "send", side_effect=error):
        assert (await call("PUT", ORDER, body, idempotency_key="a")).status == first_status
    with patch.object(backend, "send", wraps=backend.send, side_effect=[DEFAULT, error]):
        failed = await call("PUT", ORDER, body, idempotency_key="a")
    assert (failed.status, failed.code) == (504, "outcome_unknown")
    assert "outcome" not in failed.json
    assert mugs(await call("GET", ORDER)) == [2, 0, 1]
    assert mugs(await call("PUT", ORDER, body)) == [0, 0, 1]


@pytest.mark.slow
async def test_checkout_has_the_rights_and_locations_of_its_credential(cluster, call):
    def holder(rights, locations=()):
        claims = make_claims("shop", rights, locations=locations)
        return cluster.client(None, key=make_credential(KEY, claims))

    await call("PUT", "/checkouts/web/at-main", placed(1))
    for rights in "read", "sell":
        async with holder(rights) as client:
            assert (
                await Caller(make_app(client, needs_credential=False))("PUT", ORDER, placed(1))
            ).status == 403
    async with holder("read,sell", ["back"]) as client:
        limited = Caller(make_app(client, needs_credential=False))
        assert (await limited("PUT", ORDER, placed(1))).status == 403
        assert (await limited("PUT", "/checkouts/web/at-main", CANCELLED)).status == 403
        order = placed(4, locations=["back"], preorder=True)
        assert mugs(await limited("PUT", ORDER, order)) == [3, 1, 0]
        assert mugs(await limited("PUT", ORDER, order | {"shipped": {"MUG": 3}})) == [0, 1, 3]
        listing = await limited("GET", "/checkouts/web")
        assert [row["order"] for row in listing.json["orders"]] == ["at-main", "7"]
        answer = CANCELLED | {"if_version": listing.json["version"]}
        assert mugs(await limited("PUT", ORDER, answer)) == [0, 1, 3]
        assert mugs(await limited("PUT", ORDER, CANCELLED)) == [0, 0, 3]


@pytest.mark.slow
async def test_only_a_put_with_a_version_books_a_short_parcel(call, client):
    order = (await call("PUT", ORDER, placed(2))).json
    assert order["reserved_lines"] == [{"sku": "MUG", "quantity": 2, "location": "main"}]
    shipped = placed(4, state="shipped")
    assert (await call("PUT", ORDER, shipped)).code == "insufficient_stock"
    assert mugs(await call("PUT", ORDER, shipped | {"if_version": order["version"]})) == [0, 0, 4]
    assert (await client.level("MUG")).shortfall == 1


@pytest.mark.slow
async def test_listing_and_report_warn_of_an_order_at_a_short_level(call, client):
    await call("PUT", ORDER, placed(2))
    await client.purchase({"MUG": 2}, happened=True)
    listing = await call("GET", "/checkouts/web")
    report = await call("PUT", ORDER, placed(2, if_version=listing.json["version"]))
    for response in listing, report:
        assert "'checkout:web:7' may be missing" in response.headers["distinv-warning"]


@pytest.mark.slow
async def test_openapi_document_declares_the_warnings_of_checkouts(call):
    paths = (await call("GET", "/openapi.json")).json["paths"]
    listing = paths["/checkouts/{shop}"]["get"]["responses"]
    put = paths["/checkouts/{shop}/{order}"]["put"]["responses"]
    for response in listing["200"], put["200"], put["default"]:
        assert "Distinv-Warning" in response["headers"]


@pytest.mark.slow
async def test_other_requests_are_served_between_the_parcels_of_one(call, client):
    receipt = await client.receive({"MUG": 20})
    await call("PUT", ORDER, placed(20))
    parcels = [{"occurred_at": receipt.at.isoformat(), "lines": {"MUG": 1}}] * 20
    shipped = 0
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(call, "PUT", ORDER, placed(20, parcels=parcels))
        with anyio.fail_after(30):
            while not shipped:
                _, _, shipped = mugs(await call("GET", ORDER))
    assert shipped < 20


@pytest.mark.slow
async def test_warnings_that_do_not_fit_the_headers_are_logged(call, caplog, monkeypatch):
    monkeypatch.setattr(checkouts, "_WARNING_BYTES", 10)
    await call("PUT", ORDER, placed(2))
    response = await call("PUT", ORDER, placed(2, locations=["back"]))
    assert response.headers["distinv-warning"].startswith("Further warnings")
    assert "`locations` excludes" in caplog.text


@pytest.mark.slow
async def test_limited_credential_books_the_lines_at_its_locations(cluster, client):
    claims = make_claims("shop", "read,sell", locations=["back"])
    async with cluster.client(None, key=make_credential(KEY, claims)) as holder:
        call = Caller(make_app(holder, needs_credential=False))
        version = (await call("PUT", ORDER, placed(1, locations=["back"]))).json["version"]
        lines = [{"sku": "MUG", "quantity": 4, "location": name} for name in ("main", "back")]
        report = {"state": "shipped", "lines": lines, "locations": ["back"], "if_version": version}
        assert (await call("PUT", ORDER, report)).status == 403
    assert (await client.level("MUG", "back")).shortfall == 1
    assert await client.available("MUG") == 3


async def test_checkout_is_shared_with_origins_and_counted(call):
    response = await call("PUT", ORDER, placed(1), origin=ORIGIN)
    assert response.headers["access-control-allow-origin"] == ORIGIN
    assert b'code="200",operation="put_checkout"} 1' in (await call("GET", "/metrics")).body


@pytest.mark.slow
@pytest.mark.parametrize("prefix", ["/checkouts", "/sellable"])
async def test_released_path_prefix_stays_valid_beside_a_route_of_that_name(client, prefix):
    call = Caller(make_app(client, needs_credential=False, path_prefix=prefix))
    assert (await call("GET", f"{prefix}/items/MUG")).json["sku"] == "MUG"
    assert mugs(await call("PUT", prefix + ORDER, placed(1))) == [1, 0, 0]


@pytest.mark.parametrize("number", ["7", "2027/7"])
async def test_checkout_takes_goods_back_by_the_order_number(call, client, number):
    checkout = Checkout(client, "web")
    await checkout.ship(number, await checkout.reserve(number, {"MUG": 3}))
    path = f"/checkouts/web/{number}/take-back"
    for _ in range(2):
        response = await call("POST", path, {"lines": {"MUG": 1}}, idempotency_key="return-1")
        assert response.status == 200
        await checkout.take_back(number, {"MUG": 1}, location="back", idempotency_key="return-2")
    assert [(await client.level("MUG", location=at)).on_hand for at in ("main", "back")] == [1, 4]
    unknown = await call("POST", "/take-back", {"order": number}, idempotency_key="return-3")
    assert "POST /checkouts/SHOP/NUMBER/take-back" in unknown.json["detail"]
