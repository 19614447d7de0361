"""The sign-in form and its cookie."""

import pytest
from support.web.asgi_shop import KEY
from support.web.tab import Tab

from distinv.credentials import make_claims, write_credential
from distinv.testing import jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

ANN = make_credential(KEY, make_claims("<ann>", "warehouse"))


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def test_sign_in_lasts_30_days_only_if_the_box_is_ticked(shop):
    assert "checked" not in await shop.text("/ui/sign-in")
    plain = await shop.post("/ui/sign-in", credential=write_credential(ANN))
    ticked = await shop.post("/ui/sign-in", credential=write_credential(ANN), stay="yes")
    attributes = [set(answer.headers["set-cookie"].split("; ")) for answer in (plain, ticked)]
    assert attributes[0] ^ attributes[1] == {"Max-Age=2592000"}


async def test_sign_in_form_names_the_visitor_that_it_replaces(shop):
    assert "Signing in replaces" not in await shop.text("/ui/sign-in")
    assert "Signing in replaces" not in await shop.text(
        "/ui/sign-in", cookie=f"{shop.cookie_name()}=x"
    )
    await shop.sign_in(ANN)
    assert "Signing in replaces &lt;ann&gt;." in await shop.text("/ui/sign-in")


async def test_revoked_cookie_does_not_make_a_new_code_look_rejected(shop):
    await shop.sign_in(ANN)
    await shop.client.revoke_credentials("<ann>")
    answer = await shop.get("/ui/sign-in")
    assert answer.status == 200
    assert b"not accepted" not in answer.body


async def test_sign_in_can_be_repeated_after_an_outage(shop):
    tab = Tab(shop.app)
    await shop.cluster.crash(*shop.cluster.servers)
    await tab.post("/ui/sign-in", credential=write_credential(ANN).split()[-1], stay="yes")
    assert "Try again in a moment" in tab.text
    await shop.cluster.start(*shop.cluster.servers)
    assert "Sign out <ann>" in await tab.press("Sign in")


async def test_sign_in_form_is_limited_to_16_kib(shop):
    text = write_credential(ANN)
    assert (await shop.post("/ui/sign-in", credential="x" * 15_000 + text)).status == 303
    assert (await shop.post("/ui/sign-in", credential="x" * 16_384 + text)).status == 413


@pytest.mark.parametrize(
    ("referer", "shown"),
    [("http://localhost:8080/ui/history", "All locations"), ("http://other.example/", "back")],
)
async def test_plain_http_tells_a_link_in_the_page_from_a_bookmark(shop, referer, shown):
    await shop.client.put_location("back")
    page = await shop.text("/", cookie="distinv-location=back", referer=referer)
    assert f'title="Change the location">{shown}</a>' in page
