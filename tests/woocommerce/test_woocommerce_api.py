"""The requests to WooCommerce: its address, its secret, its certificate and bad responses."""

import logging
import traceback
from base64 import b64encode
from datetime import UTC, datetime

import httpx
import pytest
from starlette.responses import JSONResponse, RedirectResponse, Response

from distinv.errors import ConfigError
from distinv.woocommerce.api import Shop, ShopError
from tests.support.woocommerce import KEY, SECRET, URL, FakeShop, serving

pytestmark = pytest.mark.anyio

TOKEN = b64encode(f"{KEY}:{SECRET}".encode()).decode()
ECHO = f"{KEY} {SECRET} Basic {TOKEN}"


@pytest.fixture(autouse=True)
def _key(monkeypatch):
    monkeypatch.setenv("WOOCOMMERCE_KEY", KEY)
    monkeypatch.setenv("WOOCOMMERCE_SECRET", SECRET)


def shop_of(web):
    return Shop(URL, transport=httpx.ASGITransport(web))


async def error_after(response):
    async def respond(request):
        return response

    web = FakeShop()
    web.before = respond
    async with shop_of(web) as shop:
        with pytest.raises(ShopError) as raised:
            await shop.products(None)
    assert len(web.requests) == 1
    return raised.value


@pytest.mark.parametrize(
    "url",
    [
        "http://shop.example",
        "shop.example",
        "https://",
        "https://shop.example:port",
        f"https://{KEY}:{SECRET}@shop.example",
        f"https://shop.example/?consumer_secret={SECRET}",
        f"https://shop.example/{SECRET}",
    ],
)
def test_shop_refuses_an_unsafe_address_without_repeating_it(url):
    with pytest.raises(ConfigError, match="must be https") as raised:
        Shop(url)
    assert SECRET not in str(raised.value)


def test_shop_says_where_its_key_belongs(monkeypatch, tmp_path):
    monkeypatch.delenv("WOOCOMMERCE_SECRET")
    with pytest.raises(ConfigError, match="WOOCOMMERCE_SECRET"):
        Shop(URL)
    with pytest.raises(ConfigError, match="cannot read") as raised:
        Shop(URL, tmp_path / SECRET)
    assert SECRET not in str(raised.value)


@pytest.mark.parametrize(
    "response",
    [
        Response(ECHO, 500),
        Response("x" * 170 + SECRET, 403),
        Response(ECHO),
        JSONResponse([{"id": ECHO}]),
        JSONResponse([], headers={"date": ECHO}),
        RedirectResponse(f"https://www.shop.example/?secret={SECRET}"),
    ],
)
async def test_error_and_log_lack_an_echoed_secret(response, caplog):
    caplog.set_level(logging.INFO)
    told = "".join(traceback.format_exception(await error_after(response))) + caplog.text
    assert not [each for each in (KEY, SECRET, TOKEN) if each[:12] in told]


async def test_redirect_is_named_and_not_followed():
    error = await error_after(RedirectResponse("https://www.shop.example/wp-json/", 301))
    assert "redirects to https://www.shop.example/wp-json/" in str(error)


@pytest.mark.parametrize(
    "body", [b"", b"<html>", b"{}", b"[null]", b'[{"id": 1}]', b"\xff[", b"[" * 9999]
)
async def test_malformed_response_is_a_shop_error(body):
    assert "invalid response" in str(await error_after(Response(body)))


@pytest.mark.parametrize(
    ("value", "seconds"),
    [("120", 120), ("Sat, 09 Jan 2027 12:01:00 GMT", 60), ("soon", 0), ("9" * 400, 3600)],
)
async def test_retry_after_is_read_in_both_forms(value, seconds):
    headers = {"retry-after": value, "date": "Sat, 09 Jan 2027 12:00:00 GMT"}
    assert (await error_after(Response(None, 429, headers))).retry_after_s == seconds


@pytest.mark.parametrize("deleted", [0, 4, 6])
async def test_paging_skips_no_order_while_others_are_deleted(deleted):
    web = FakeShop()
    mug = web.add_product("MUG", 0)
    first = [web.place({mug: 1}) for _ in range(250)][:deleted]

    async def delete(request):
        while first:
            del web.orders[first.pop()]

    web.after = delete
    async with shop_of(web) as shop:
        reading = shop.orders(datetime(2020, 1, 1, tzinfo=UTC), is_thorough=False)
        if deleted > 5:
            with pytest.raises(ShopError, match="has changed"):
                await reading
        else:
            assert {order.id for order in (await reading)[0]} >= web.orders.keys()


async def test_certificate_is_verified(tmp_path, monkeypatch):
    web = FakeShop()
    web.add_product("MUG", 3)
    monkeypatch.setenv("NO_PROXY", "*")
    with serving(web, tmp_path) as (url, authority):
        async with Shop(url) as shop:
            with pytest.raises(ShopError, match="CERTIFICATE_VERIFY_FAILED"):
                await shop.products(None)
        assert not web.requests
        monkeypatch.setenv("SSL_CERT_FILE", str(authority))
        async with Shop(url) as shop:
            products, _ = await shop.products(None)
    assert [product.stock_quantity for product in products] == [3]
