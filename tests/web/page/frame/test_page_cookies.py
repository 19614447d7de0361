"""Several shops on one host, whose pages all receive each other's cookies."""

from contextlib import asynccontextmanager

import pytest
from support.web.asgi_shop import AsgiShop, running_page

from distinv import InventoryClient, new_key
from distinv.credentials import make_claims
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web.cookies import token_in_cookie
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return jumping_clock()


@asynccontextmanager
async def open_shop(key, seed):
    async with (
        MemoryCluster(1, key=key, seed=seed) as cluster,
        cluster.client() as client,
        running_page(
            client,
            open_client=lambda credential: cluster.client(None, key=credential),
            needs_credential=key is not None,
        ) as (app, stock),
    ):
        yield AsgiShop(cluster, client, stock, app)


async def sign_in(shop, key):
    """Return the cookie's name and value."""
    await shop.sign_in(make_credential(key, make_claims("ann", "read")))
    name, _, token = shop.headers["cookie"].partition("=")
    shop.headers = {}
    return name, token


async def test_browser_signs_in_to_and_out_of_namesakes_separately():
    keys = new_key(), new_key()
    async with open_shop(keys[0], 1) as first, open_shop(keys[1], 2) as second:
        assert first.cluster.name == second.cluster.name
        jar = dict([await sign_in(first, keys[0]), await sign_in(second, keys[1])])
        cookie = "; ".join(map("=".join, jar.items()))
        for shop in first, second:
            assert (await shop.get("/", cookie=cookie)).status == 200
        second.headers = {"cookie": cookie}
        removed = (await second.post("/ui/sign-out")).headers["set-cookie"]
        assert removed.startswith(f'{list(jar)[1]}="";')


async def test_shop_without_a_key_ignores_even_its_own_cookie():
    key = new_key()
    async with open_shop(key, 1) as keyed:
        name, token = await sign_in(keyed, key)
    async with open_shop(None, 1) as keyless:
        own_name = keyless.cookie_name()
        assert (await keyless.get("/", cookie=f"{name}={token}; {own_name}={token}")).status == 200


async def test_page_that_has_reached_no_server_finds_the_cookie_by_the_cluster_name():
    key = new_key()
    async with open_shop(key, 1) as shop:
        jar = dict([await sign_in(shop, key)])
        name = shop.cluster.name
    assert token_in_cookie(InventoryClient(name, key=key), jar) in jar.values()
    assert token_in_cookie(InventoryClient("another", key=key), jar) is None
