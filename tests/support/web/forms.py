"""Reads the forms of the live page, and fills them in as a browser without JavaScript would."""

from dataclasses import dataclass, field, replace
from html.parser import HTMLParser
from urllib.parse import urlencode

MULTIPART = "multipart/form-data; boundary=EDGE"


def multipart(content, name="stock.csv", kind="set", **header):
    """Return the body of the upload form."""
    start = "--EDGE\r\nContent-Disposition: form-data; name="
    fields = {"kind": kind, **header}
    body = "".join(f'{start}"{key}"\r\n\r\n{value}\r\n' for key, value in fields.items())
    body += f'{start}"file"; filename="{name}"\r\n\r\n'
    return body.encode() + content + b"\r\n--EDGE--\r\n"


@dataclass
class Form:
    id: str
    method: str
    address: str
    fields: dict[str, str] = field(default_factory=dict)
    """The values that the browser sends if nothing is changed."""
    times: list[str] = field(default_factory=list)
    """The names of the fields for a time."""
    choices: list[str] = field(default_factory=list)
    """The values of all buttons, including radio buttons."""
    actions: list[str] = field(default_factory=list)
    """The values of the buttons that set the field `action`."""

    def called(self, name):
        """Return the form if it has this id or action, with the action's button pressed."""
        if name in self.actions:
            return replace(self, fields=self.fields | {"action": name})
        return self if name in (self.id, self.fields.get("action")) else None

    async def submit(self, browser, file=None, **changes):
        fields = self.fields | changes
        if self.method == "get":
            return await browser.open(f"{self.address.partition('?')[0]}?{urlencode(fields)}")
        if file is None:
            return await browser.post(self.address, **fields)
        body = multipart(file.encode(), **fields)
        return await browser.open(self.address, "POST", body=body, content_type=MULTIPART)


class _FormReader(HTMLParser):
    def __init__(self):
        super().__init__()
        self.forms = []
        self._form = None
        self._select = ""

    def handle_starttag(self, tag, attrs):
        given = dict(attrs)
        if tag == "form":
            self._form = Form(given.get("id", ""), given.get("method", "get"), given["action"])
            self.forms.append(self._form)
        elif self._form:
            self._read_field(tag, given)

    def _read_field(self, tag, given):
        form = self._form
        value = given.get("value", "")
        kind = given.get("type")
        if tag == "select":
            self._select = given["name"]
        elif tag == "option" and ("selected" in given or self._select not in form.fields):
            form.fields[self._select] = value
        elif tag == "button" or kind == "radio":
            form.choices.append(value)
            if "checked" in given:
                form.fields[given["name"]] = value
            elif given.get("name") == "action":
                form.actions.append(value)
        elif kind == "checkbox":
            if "checked" in given and "name" in given:
                form.fields[given["name"]] = given.get("value", "on")
        elif tag == "input" and kind != "file":
            form.fields[given["name"]] = value
            if kind == "datetime-local":
                form.times.append(given["name"])

    def handle_endtag(self, tag):
        if tag == "form":
            self._form = None


def forms_in(html):
    reader = _FormReader()
    reader.feed(html)
    return reader.forms
