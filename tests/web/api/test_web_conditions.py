"""Every route either honors If-Match and If-None-Match or rejects them."""

import anyio
import pytest
from support.web.asgi_caller import Caller
from support.web.every_operation import every_request, last_seq

from distinv import InventoryClient, LiveStock
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app
from distinv.web.guards import headers_of

pytestmark = pytest.mark.anyio

NINE = {"on_hand": 9}


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def call():
    async with MemoryCluster(1) as cluster, cluster.client() as client, LiveStock(client) as stock:
        await client.put_item("MUG")
        await client.put_location("back", sellable=False)
        await client.receive({"MUG": 5})
        await client.reserve({"MUG": 2}, ttl=60)
        await stock.wait((await client.open_count()).version)
        yield Caller(make_app(client, needs_credential=False, stock=stock))


@pytest.mark.slow
async def test_no_route_ignores_a_failing_precondition(call):
    await call("POST", "/expect", {"lines": {"MUG": 1}, "reference": "PO-7"})
    requests = [(each.method, path, value) for each, path, value in every_request()]
    for route in call.app.routes[len({each.path for each, _, _ in every_request()}) :]:
        address = f"{route.path}?sku=MUG&id=1&seq=3&reference=PO-7"
        requests.append((min(route.methods), address, None))
    assert {("GET", "/metrics"), ("POST", "/ui/article")} < {
        (method, path.partition("?")[0]) for method, path, _ in requests
    }
    missing = {"/ui/upload", "/ui/rejected-lines", "/ui/download", "/ui/import"}
    missing |= {"/ui/woocommerce", "/ui", "/ui/{rest:path}"}
    before = await last_seq(call)
    for method, path, value in requests:
        other = await call(method, path, value, if_match='"x", W/"1"')
        if method == "GET" and path.partition("?")[0] in missing:
            assert other.status == 404, "a missing resource comes before the precondition"
            continue
        assert other.status == 412, (method, path)
        exists = await call(method, path, value, if_none_match="*")
        if method == "GET":
            assert (exists.status, exists.body) == (304, b""), path
            continue
        is_resource = path.startswith(("/items/", "/levels/", "/locations/")) or "/amend" in path
        assert exists.status == (412 if is_resource else 400), (method, path)
        dated = await call(method, path, value, if_unmodified_since="Sat, 01 Jan 2000 00:00:00 GMT")
        assert dated.status == 400, (method, path)
    assert await last_seq(call) == before + 4, "the cluster rejected four commands"
    assert (await call("GET", "/levels/MUG")).json["on_hand"] == 5


@pytest.mark.slow
async def test_level_etag_changes_when_a_reservation_expires(call):
    await call("POST", "/reservations", {"lines": {"MUG": 1}, "ttl": 1})
    seen = await call("GET", "/levels/MUG")
    await anyio.sleep(3)
    now = await call("GET", "/levels/MUG", if_none_match=seen.headers["etag"])
    assert (now.status, now.json["version"]) == (200, seen.json["version"])
    assert now.json["available"] == seen.json["available"] + 1
    assert (await call("PUT", "/levels/MUG", NINE, if_match=seen.headers["etag"])).status == 412
    assert (await call("PUT", "/levels/MUG", NINE, if_match=now.headers["etag"])).status == 200


@pytest.mark.slow
async def test_etag_from_a_different_history_does_not_match(call):
    """A database that was rolled back reuses versions for different content."""
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        other = Caller(make_app(client, needs_credential=False))
        await client.put_item("MUG", name="Another mug")
        await client.put_location("back")
        await client.receive({"MUG": 6})
        await client.reserve({"MUG": 2}, ttl=60)
        for path, value in ("/items/MUG", {}), ("/levels/MUG", NINE):
            seen = await call("GET", path)
            now = await other("GET", path, if_none_match=seen.headers["etag"])
            assert (now.status, now.json["version"]) == (200, seen.json["version"])
            assert (await other("PUT", path, value, if_match=seen.headers["etag"])).status == 412


@pytest.mark.slow
async def test_if_match_accepts_a_bare_version(call):
    version = (await call("GET", "/levels/MUG")).json["version"]
    assert (await call("PUT", "/levels/MUG", NINE, if_match=f'"{version}"')).status == 200


@pytest.mark.slow
async def test_queries_support_etag_lists_wildcards_and_weak_etags(call):
    for path in "/items/MUG", "/levels/MUG", "/ui/stocktakes":
        await anyio.sleep(10)  # Wait until the page's stock copy has the server's status.
        tag = (await call("GET", path)).headers["etag"]
        strong = tag.removeprefix("W/")
        for method in "GET", "HEAD":
            for listed in strong, f"W/{strong}", f'"a,b" , ,{tag},"c"':
                same = await call(method, path, if_none_match=listed)
                assert (same.status, same.headers["etag"]) == (304, tag)
        for headers in {"if_none_match": '"x"'}, {"if_none_match": "x"}, {"if_match": "*"}:
            assert (await call("GET", path, **headers)).status == 200
        assert (await call("GET", path, if_match=tag)).status == (200 if tag == strong else 412)
    assert (await call("GET", "/items/NO", if_none_match="*")).status == 404


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "text", "status"),
    [
        ("if_match", "*", 200),
        ("if_match", '"999", TAG', 200),
        ("if_match", '"999", "998"', 412),
        ("if_match", "W/TAG", 200),
        ("if_match", "", 412),
        ("if_match", "*, TAG", 400),
        ("if_none_match", '"999"', 200),
        ("if_none_match", '"999", W/TAG', 412),
    ],
)
async def test_retry_of_a_conditional_command_gets_the_same_status(call, header, text, status):
    await call("PUT", "/items/CUP", {})
    for method, path, value in (
        ("PUT", "/items/MUG", {"name": "Mug"}),
        ("PUT", "/levels/MUG", {**NINE, "force": True}),
        ("DELETE", "/items/CUP", None),
    ):
        seen = (await call("GET", path)).headers["etag"]
        headers = {header: text.replace("TAG", seen), "idempotency_key": method + path}
        first, again = [await call(method, path, value, **headers) for _ in range(2)]
        assert (first.status, again.status) == (status, status), path
        assert again.json.get("replayed", False) == (status == 200)
        has_changed = (await call("GET", path)).headers.get("etag") != seen
        assert has_changed == (status == 200)


@pytest.mark.slow
async def test_wildcard_preconditions_on_missing_resources(call):
    for path in "/items/NEW", "/locations/new":
        for tag in "*", '"0"':
            assert (await call("PUT", path, {}, if_match=tag)).status == 412
        for _ in range(2):
            created = await call("PUT", path, {}, if_none_match="*", idempotency_key=path)
            assert created.status == 200
        assert (await call("PUT", path, {}, if_none_match="*")).status == 412
        assert (await call("DELETE", path, if_match="*")).status == 200


@pytest.mark.slow
async def test_request_returns_412_if_the_resource_changes_after_the_check(call, monkeypatch):
    level = InventoryClient.level

    async def read_and_sell(client, *arguments):
        found = await level(client, *arguments)
        await client.ship({"MUG": 1})
        return found

    async def read_nothing(client):
        return ()

    seen = (await call("GET", "/levels/MUG")).headers["etag"]
    monkeypatch.setattr(InventoryClient, "level", read_and_sell)
    assert (await call("PUT", "/levels/MUG", NINE, if_match=f'"1", {seen}')).status == 412
    monkeypatch.setattr(InventoryClient, "list_locations", read_nothing)
    assert (await call("PUT", "/locations/back", {}, if_none_match="*")).status == 412
    monkeypatch.undo()
    assert not (await call("GET", "/locations")).json[0]["sellable"]


@pytest.mark.slow
async def test_conditional_request_rejects_a_server_generated_key(call):
    key = (await call("PUT", "/reorder-points/MUG", {"reorder_point": 1})).json["idempotency_key"]
    assert (await call("PUT", "/items/NEW", {}, if_match="*", idempotency_key=key)).status == 400


def test_repeated_precondition_headers_are_joined():
    fields = [(b"if-match", b'"1"'), (b"host", b"a"), (b"if-match", b'"2"')]
    assert headers_of({"headers": fields}) == {"if-match": '"1","2"', "host": "a"}
