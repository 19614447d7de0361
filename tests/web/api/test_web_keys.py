"""Idempotency keys in the API and on the page: quoting, and unknown outcomes."""

import re
import secrets
from types import SimpleNamespace
from urllib.parse import urlencode

import anyio
import pytest
from support.web.asgi_caller import Caller

from distinv import InventoryClient, LiveStock, new_key
from distinv.api.sending import send
from distinv.credentials import make_claims, write_credential
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import access, guards, make_app
from distinv.web.cookies import credential_cookie
from distinv.web.problems import busy
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

KEY = new_key()
ONE = {"lines": {"MUG": 1}}
MUG = "/ui/article?sku=MUG"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def shop():
    async with (
        MemoryCluster(key=KEY) as cluster,
        cluster.client(timeout=2) as client,
        LiveStock(client) as stock,
    ):
        await client.put_item("MUG")
        await client.open_count()
        await stock.wait((await client.receive({"MUG": 5})).seq)
        app = make_app(
            client,
            needs_credential=False,
            open_client=lambda credential: cluster.client(None, key=credential, timeout=2),
            stock=stock,
        )
        async with app.router.lifespan_context(app):
            yield SimpleNamespace(cluster=cluster, client=client, call=Caller(app))


@pytest.fixture
def key():
    """A unique key for each test, because the process remembers keys that are in doubt."""
    return secrets.token_hex(8)


def token(name):
    return write_credential(make_credential(KEY, make_claims(name, "office"))).split()[-1]


async def lose_quorum(shop):
    shop.cluster.cut(*await shop.cluster.followers())


def lose_quorum_before(shop, monkeypatch, name):
    """Let a form's queries succeed, and start the outage when a client's method is called."""
    method = getattr(InventoryClient, name)

    async def call_in_outage(*arguments, **options):
        await lose_quorum(shop)
        return await method(*arguments, **options)

    monkeypatch.setattr(InventoryClient, name, call_in_outage)


def exhaust_limits(monkeypatch):
    def refuse(_):
        raise busy("Too many.")

    monkeypatch.setattr(guards.ConcurrencyLimit, "__enter__", refuse)


async def post(shop, path, form, **headers):
    return await shop.call("POST", path, body=urlencode(form).encode(), **headers)


# --- quotes ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(("sent", "meant"), [(r'"a\"b\\"', 'a"b\\'), (f'"{"k" * 128}"', "k" * 128)])
async def test_quoted_key_is_equivalent_to_the_unquoted_key(shop, sent, meant):
    assert (await shop.call("POST", "/ship", ONE, idempotency_key=sent)).status == 200
    assert (await shop.client.ship({"MUG": 1}, idempotency_key=meant)).replayed
    assert (await shop.call("POST", "/ship", ONE, idempotency_key=sent)).json["replayed"]


async def test_idempotency_key_is_found_if_it_was_stored_with_quotes(shop, tmp_path):
    await shop.client.ship({"MUG": 1}, idempotency_key='"old"')
    assert (await shop.call("POST", "/ship", ONE, idempotency_key='"old"')).json["replayed"]
    for name in "old", "%22old%22":
        assert (await shop.call("GET", f"/outcomes/{name}")).json["outcome"] == "applied"
    rows = b"sku,quantity\nMUG,3\n"
    (tmp_path / "a.csv").write_bytes(rows)
    await shop.client.import_file(tmp_path / "a.csv", kind="receive", import_id='"monday"')
    again = await shop.call("POST", "/imports/receive", body=rows, idempotency_key='"monday"')
    assert (again.json["applied"], again.json["replayed"]) == (0, 1)


# --- unknown outcomes -----------------------------------------------------------------------------


async def test_retry_after_a_504_never_returns_503(shop, key, monkeypatch):
    monkeypatch.setattr(access, "CLIENTS_MAX", 1)
    ann, bob = ({"authorization": f"Bearer {token(name)}"} for name in ("ann", "bob"))

    async def ship(key, **headers):
        return await shop.call("POST", "/ship", ONE, idempotency_key=key, **headers)

    await shop.call("PUT", "/items/MUG", {}, **ann)  # Open a session.
    await lose_quorum(shop)
    assert (await ship(key, **ann)).status == 504
    for headers in ann, bob, ann, {}:  # Each bearer evicts the other's client.
        for sent in key, f'"{key}"':
            retry = await ship(sent, **headers)
            assert (retry.status, retry.json["outcome"]) == (504, f"/outcomes/{key}")
    assert (await shop.call("GET", f"/outcomes/{key}")).status == 504
    assert (await ship(key + "-other")).status == 503
    exhaust_limits(monkeypatch)
    assert [(await ship(each)).status for each in (key, key + "-other")] == [504, 503]
    monkeypatch.undo()
    shop.cluster.heal()
    await anyio.sleep(5)
    assert (await ship(key)).status == 200
    assert await shop.client.available("MUG") == 4


async def test_retry_returns_504_if_its_precondition_cannot_be_checked(shop, key):
    await lose_quorum(shop)
    for headers in {}, {"if_match": "*"}:
        put = await shop.call("PUT", "/items/MUG", {}, idempotency_key=key, **headers)
        assert put.status == 504


async def test_retry_after_a_lost_response_never_returns_503(shop, key):
    """The application cannot know whether a response reached the caller."""
    await shop.call("POST", "/ship", ONE, idempotency_key=key)
    await post(shop, MUG, {"quantity": 1, "key": f"{key}-form"})
    await lose_quorum(shop)
    await anyio.sleep(5)
    assert (await shop.call("POST", "/ship", ONE, idempotency_key=key)).status == 504
    assert (await post(shop, MUG, {"quantity": 1, "key": f"{key}-form"})).status == 504


async def test_retry_returns_504_while_the_first_request_is_being_read(shop, key):
    reading = anyio.Event()

    async def receive_nothing():
        reading.set()
        await anyio.sleep_forever()

    async def slow_upload(scope, receive, send):
        await shop.call.app(scope, receive_nothing, send)

    await lose_quorum(shop)
    await anyio.sleep(5)
    async with Caller(slow_upload).stream("POST", "/ship", idempotency_key=key):
        await reading.wait()
        assert (await shop.call("POST", "/ship", ONE, idempotency_key=key)).status == 504


@pytest.mark.parametrize("signed_in", [False, True])
@pytest.mark.parametrize(
    ("path", "fields", "command"),
    [
        (MUG, {"action": "receive", "quantity": "1"}, None),
        ("/ui/stocktakes", {"action": "begin"}, "open_count"),
    ],
)
async def test_form_with_an_unknown_outcome_keeps_its_key(
    shop, key, path, fields, command, signed_in, monkeypatch
):
    await shop.client.discard_count(1)  # Starting would continue it, and send no command.
    name = credential_cookie(shop.client, {})
    headers = {"cookie": f"{name}={token('ann')}"} if signed_in else {}
    await post(shop, MUG, {"quantity": 1}, **headers)  # Open a session.
    if command:
        lose_quorum_before(shop, monkeypatch, command)
    else:
        await lose_quorum(shop)
    for _ in range(2):
        page = await post(shop, path, {**fields, "key": key}, **headers)
        assert page.status == 504
        assert b"booked only once" in page.body
        assert page.body.count(f'name="key" value="{key}"'.encode()) == 1
        await anyio.sleep(3)


async def test_reviewed_stocktake_keeps_its_key_without_a_quorum(shop, key):
    await lose_quorum(shop)
    page = await post(shop, "/ui/stocktake?id=1&version=1", {"action": "apply", "key": key})
    assert page.status == 503  # The check for imported goods has failed, so nothing was sent.
    assert page.body.count(f'name="key" value="{key}"'.encode()) == 1


@pytest.mark.parametrize("signed_in", [False, True])
async def test_stocktake_with_an_unknown_outcome_keeps_its_key(shop, key, signed_in, monkeypatch):
    async def send_in_outage(*arguments):
        await lose_quorum(shop)
        return await send(*arguments)

    name = credential_cookie(shop.client, {})
    headers = {"cookie": f"{name}={token('ann')}"} if signed_in else {}
    await post(shop, MUG, {"quantity": 1}, **headers)  # Open a session.
    monkeypatch.setattr("distinv.methods.late_counts.send", send_in_outage)
    for _ in range(2):
        page = await post(shop, "/ui/stocktake?id=1", {"action": "apply", "key": key}, **headers)
        assert page.status == 504
        assert b"booked only once" in page.body
        assert page.body.count(f'name="key" value="{key}"'.encode()) == 1
        await anyio.sleep(3)


async def test_scan_outcome_is_still_unknown_after_a_failed_retry(shop, key, monkeypatch):
    lose_quorum_before(shop, monkeypatch, "execute")
    scan = "/ui/stocktake?id=1", {"action": "scan", "code": "MUG", "key": key}
    assert [(await post(shop, *scan)).status for _ in range(2)] == [504, 504]
    exhaust_limits(monkeypatch)
    assert (await post(shop, *scan)).status == 504


async def test_form_gets_a_new_key_only_after_a_rejection(shop, key):
    for quantity, keeps in ("no number", True), ("99", False):
        page = await post(shop, MUG, {"action": "adjust", "quantity": quantity, "key": key})
        assert (key in re.findall(r'name="key" value="(.*?)"', page.body.decode())) == keeps
