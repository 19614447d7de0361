"""The templates with the helpers that all of them may call, and the static files."""

from collections.abc import Mapping
from functools import cache
from hashlib import blake2b
from importlib.resources import files
from typing import Any

from jinja2 import Environment, PackageLoader, StrictUndefined

from distinv._util.server_labels import server_labels
from distinv.inventory.protocol.kinds import MOVEMENTS
from distinv.web.page.frame.entry_facts import (
    happened_at,
    is_write_off,
    shown_location,
    shown_note,
    shown_reason,
    shown_reference,
    typed_note,
)
from distinv.web.page.frame.language import Language
from distinv.web.page.frame.servers import unreachable_servers, voters_of

STATIC = files("distinv.web.page") / "static"

_TEMPLATES = Environment(
    loader=PackageLoader("distinv.web.page"),
    autoescape=True,
    undefined=StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
    auto_reload=False,
)
_TEMPLATES.globals["zip"] = zip
_TEMPLATES.globals["happened_at"] = happened_at
_TEMPLATES.globals["is_write_off"] = is_write_off
_TEMPLATES.filters["place"] = shown_location
_TEMPLATES.filters["typed_note"] = typed_note
_TEMPLATES.globals["shown_note"] = shown_note
_TEMPLATES.globals["shown_reason"] = shown_reason
_TEMPLATES.globals["shown_reference"] = shown_reference
_TEMPLATES.globals["movement_labels"] = {
    kind.name.lower(): each.label for kind, each in MOVEMENTS.items()
}
_TEMPLATES.globals["server_labels"] = server_labels
_TEMPLATES.globals["unreachable_servers"] = unreachable_servers
_TEMPLATES.globals["voters_of"] = voters_of


def render_template(template: str, values: Mapping[str, object]) -> str:
    return _TEMPLATES.get_template(f"{template}.html").render(values)


def macros(template: str, language: Language, **values: Any) -> Any:
    """Return the macros of a template, for text that is needed outside a page."""
    return _TEMPLATES.get_template(f"{template}.html").make_module({"_": language, **values})


@cache
def checksum_of(static_name: str) -> str:
    return blake2b((STATIC / static_name).read_bytes(), digest_size=4).hexdigest()
