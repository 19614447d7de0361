"""The Scan screen, used as a browser without JavaScript would use it."""

import re
from html import unescape

from support.web.forms import forms_in
from support.web.markup import text_of


class Screen:
    """A rendered page, with the fields that a browser would send for the scan screen's form."""

    def __init__(self, shop, answer):
        self.shop, self.status, self.html = shop, answer.status, answer.body.decode()
        self.text = text_of(self.html, between_tags="")
        self.fields = next((form.fields for form in forms_in(self.html) if form.id == "draft"), {})

    @property
    def ids(self):
        return [name.partition(".")[2] for name in self.fields if name.startswith("quantity.")]

    @property
    def lines(self):
        get = self.fields.get
        return [(get(f"sku.{n}") or f"?{get(f'code.{n}')}", get(f"quantity.{n}")) for n in self.ids]

    def link(self, path):
        return unescape(re.search(f'(?:href|action)="({path}.*?)"', self.html)[1])

    async def send(self, do="add", **fields):
        return await submit(self.shop, "/ui/scan", **self.fields | fields, do=do)

    async def scan(self, *codes, **fields):
        return await self.send(code="\n".join(codes), **fields)

    async def undo(self):
        return await submit(self.shop, self.link("/ui/undo"))


async def visit(shop, path="/ui/scan"):
    return Screen(shop, await shop.get(path))


async def submit(shop, path, **fields):
    answer = await shop.post(path, **fields)
    if answer.status == 303:
        return await visit(shop, answer.headers["location"])
    return Screen(shop, answer)
