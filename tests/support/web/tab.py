"""A tab of a browser without JavaScript."""

import html
import re
from urllib.parse import urlencode

from distinv.credentials import make_claims, write_credential
from distinv.wire.keyring import make_credential
from support.web.asgi_caller import Caller
from support.web.asgi_shop import KEY
from support.web.forms import MULTIPART, forms_in, multipart
from support.web.markup import text_of


class Tab:
    """Keeps cookies, follows redirects and submits the forms of the current page."""

    def __init__(self, app, **headers):
        self.call, self.cookies = Caller(app, **headers), {}

    async def open(self, path, method="GET", **request):
        cookie = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        self.response = await self.call(method, path, cookie=cookie, **request)
        for cookie in self.response.headers.get("set-cookie", "").splitlines():
            self.cookies.update([cookie.partition(";")[0].split("=", 1)])
        if self.response.status == 303:
            return await self.open(self.response.headers["location"])
        self.path, self.html = path, self.response.body.decode()
        self.status = self.response.status
        self.text = text_of(self.html)
        return self.text

    async def post(self, path, **fields):
        return await self.open(path, "POST", body=urlencode(fields).encode())

    async def upload(self, content, kind="set", name="stock.csv", path="/ui/files", **fields):
        data = content if isinstance(content, bytes) else content.encode()
        body = multipart(data, name, kind, **fields)
        return await self.open(path, "POST", body=body, content_type=MULTIPART)

    def links(self, text=""):
        found = re.findall(f'<a [^>]*href="(/[^"#]*)[^>]*>{text}', self.html)
        return [html.unescape(link) for link in found]

    def form(self, name):
        """Return the form with this id or action."""
        return next(filter(None, [form.called(name) for form in forms_in(self.html)]))

    def button(self, button, **fields):
        """Return a function that submits the form with this button, as often as it is called."""
        (form,) = [each for each in self.html.split("<form")[1:] if f">{button}</button>" in each]
        form = form.partition("</form>")[0]
        sent = forms_in(f"<form{form}")[0].fields
        sent |= re.findall(f'name="(\\w+)" value="(\\w+)">{button}<', form)
        path = html.unescape(re.search('action="(.*?)"', form)[1])
        return lambda: self.post(path, **sent | fields)

    async def press(self, button, **fields):
        return await self.button(button, **fields)()

    def choice(self, label):
        """Return the field of the radio button whose label contains this text."""
        pattern = rf'name="(answer-\w+)" value="(\w+)">\s*<span>[^<]*{label}'
        return dict([re.search(pattern, html.unescape(self.html)).groups()])

    async def confirm_further_goods(self):
        """Answer that the upload repeats nothing, if it resembles an earlier one."""
        while "Are these rows already booked?" in self.text and 'value="book"' not in self.html:
            await self.press("Update the preview", **self.choice("because they are further goods"))
        return self.text

    async def sign_in(self, name, *rights):
        credential = write_credential(make_credential(KEY, make_claims(name, rights)))
        await self.post("/ui/sign-in", credential=credential)
