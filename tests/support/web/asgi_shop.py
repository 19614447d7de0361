"""A shop whose live page is called through ASGI, without sockets or a browser."""

from contextlib import asynccontextmanager
from types import SimpleNamespace
from urllib.parse import parse_qsl, urlencode

import anyio

from distinv import LiveStock, new_key
from distinv.credentials import write_credential
from distinv.web import make_app
from distinv.web.cookies import credential_cookie
from distinv.web.page.downloads import TABLES
from distinv.web.page.frame.language import LANGUAGES
from support.web.asgi_caller import Caller

KEY = new_key()
MUG = "/ui/article?sku=MUG"
COUNT = "/ui/stocktake?id=1"


@asynccontextmanager
async def running_page(client, *, needs_credential=False, **options):
    """Yield the application and its loaded copy of the stock. `options` are for `make_app`."""
    async with LiveStock(client) as stock:
        app = make_app(client, needs_credential=needs_credential, stock=stock, **options)
        async with app.router.lifespan_context(app):
            await stock.wait()
            yield app, stock


class AsgiShop:
    """A cluster with its page. Requests return the raw response, and follow no redirect."""

    def __init__(self, cluster, client, stock, app):
        self.cluster, self.client, self.stock, self.app = cluster, client, stock, app
        self.headers = {}

    async def get(self, path, **headers):
        await anyio.sleep(0.3)  # Let the stock copy catch up in virtual time.
        return await Caller(self.app)("GET", path, **self.headers, **headers)

    async def text(self, path, **headers):
        return (await self.get(path, **headers)).body.decode()

    async def post(self, path, **form):
        return await Caller(self.app)("POST", path, body=urlencode(form).encode(), **self.headers)

    def cookie_name(self):
        return credential_cookie(self.client, {})

    async def sign_in(self, credential):
        self.headers = {"x_forwarded_for": "10.0.0.9", "x_forwarded_proto": "https"}
        answer = await self.post(
            "/ui/sign-in", credential=write_credential(credential) + "# a note"
        )
        self.headers["cookie"] = answer.headers.get("set-cookie", "").partition(";")[0]
        return answer


async def download(shop, name, query=""):
    await anyio.sleep(0.3)
    values = dict(parse_qsl(query))
    visit = SimpleNamespace(
        client=shop.client, stock=shop.stock, language=LANGUAGES["en"], query=values
    )
    visit.number = lambda name: int(values[name])
    visit.location = values.get("location", "")
    visit.claims = None
    visit.is_partitioned = False
    visit.all_locations = lambda: list(shop.stock.copy.locations)
    visit.item = shop.stock.get_item
    table = await TABLES[name](visit)
    return [dict(zip(table.headings, row, strict=True)) async for row in table.rows]


async def on_hand(shop, sku="MUG", location="main"):
    return (await shop.client.level(sku, location)).on_hand
