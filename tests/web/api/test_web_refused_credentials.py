"""The application closes the client of a refused credential, which would otherwise keep dialing."""

from types import SimpleNamespace
from urllib.parse import urlencode

import anyio
import pytest
from support.polling import eventually
from support.web.asgi_caller import Caller

from distinv import LiveStock, new_key
from distinv.api.backend import backend_of
from distinv.credentials import make_claims, write_credential
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

KEY = new_key()
OTHER_KEY = new_key()


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def shop():
    opened = []

    def open_client(credential):
        opened.append(cluster.client(None, key=credential, timeout=2))
        return opened[-1]

    async with (
        MemoryCluster(1, key=KEY) as cluster,
        cluster.client(timeout=2) as client,
        LiveStock(client) as stock,
    ):
        await client.put_item("MUG")
        app = make_app(client, needs_credential=True, open_client=open_client, stock=stock)
        async with app.router.lifespan_context(app):
            yield SimpleNamespace(cluster=cluster, client=client, call=Caller(app), opened=opened)


def token(key):
    return write_credential(make_credential(key, make_claims("phone", "office"))).split()[-1]


async def by_page(shop, key):
    form = urlencode({"credential": token(key)}).encode()
    return (await shop.call("POST", "/ui/sign-in", body=form)).status


async def by_api(shop, key):
    return (await shop.call("GET", "/available/MUG", authorization=f"Bearer {token(key)}")).status


async def until_closed(shop):
    [client] = shop.opened
    await eventually(lambda: backend_of(client).is_closed)


@pytest.mark.parametrize("visit", [by_page, by_api])
async def test_client_of_another_shops_credential_is_closed(shop, visit):
    assert await visit(shop, OTHER_KEY) == 403
    await until_closed(shop)


@pytest.mark.parametrize("visit", [by_page, by_api])
async def test_client_of_a_revoked_credential_is_closed(shop, visit):
    await shop.client.revoke_credentials("phone")
    assert await visit(shop, KEY) == 403
    await until_closed(shop)
    await shop.client.allow_credentials("phone")
    assert await visit(shop, KEY) < 400


async def test_client_is_closed_if_the_refusal_comes_after_its_request(shop):
    await shop.cluster.crash(*shop.cluster.servers)
    assert await by_api(shop, OTHER_KEY) == 503
    await shop.cluster.start(*shop.cluster.servers)
    await until_closed(shop)


async def test_client_of_an_accepted_credential_outlasts_an_outage(shop):
    assert await by_api(shop, KEY) == 200
    await shop.cluster.crash(*shop.cluster.servers)
    await anyio.sleep_until(anyio.current_time() + 60)
    [client] = shop.opened
    assert not backend_of(client).is_closed
