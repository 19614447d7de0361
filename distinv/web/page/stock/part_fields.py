"""The rows in which the item form edits a kit's parts.

The form treats all rows as one value, a JSON text, so that it merges them like any other field.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

import msgspec

from distinv.inventory.protocol.kits import COMPONENTS_MAX
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.listing import scanned_sku
from distinv.web.page.frame.visit import Visit

_SPARE_ROWS = 3
"""Number of empty rows in the form. `static/item-form.js` adds more."""
ROWS_MAX = COMPONENTS_MAX + _SPARE_ROWS


class PartRow(NamedTuple):
    code: str = ""
    quantity: str = ""


def of_components(visit: Visit, components: Mapping[str, int]) -> str:
    entry = visit.language.entry
    return _text_of(
        PartRow(sku, entry(units, visit.item(sku))) for sku, units in components.items()
    )


def submitted(visit: Visit) -> str:
    """Return the rows that the visitor has filled in."""
    rows = []
    for number in range(ROWS_MAX):
        code = visit.form.get(f"part.{number}", "")
        if code.strip():
            rows.append(PartRow(code, visit.form.get(f"units.{number}", "").strip()))
    return _text_of(rows)


def shown_rows(text: str) -> list[PartRow]:
    return [*_rows_in(text), *[PartRow()] * _SPARE_ROWS]


def described(text: str) -> str:
    return ", ".join(f"{row.quantity} × {row.code}" for row in _rows_in(text))


def components_in(visit: Visit, text: str) -> dict[str, int]:
    """Return the units of each part. Raises FormError, which names the wrong row."""
    _ = visit.language
    components = {}
    for row in _rows_in(text):
        sku = scanned_sku(visit, row.code)
        if sku is None:
            raise FormError(_("No item has the code “{code}”.", code=row.code[:80]))
        name = visit.name_of(sku)
        if sku in components:
            raise FormError(_("{name} is listed twice. Add up its quantities.", name=name))
        try:
            components[sku] = _.quantity(row.quantity or "0", visit.item(sku))
        except FormError as error:
            raise FormError(f"{name}: {error}") from None
        if not components[sku]:
            raise FormError(f"{name}: " + _("Enter a quantity above 0."))
    return components


def changed(visit: Visit, before: str, entered: str) -> list[str]:
    """Return the SKUs whose units differ between two texts. Raises FormError."""
    differences = components_in(visit, before).items() ^ components_in(visit, entered).items()
    return sorted({sku for sku, _units in differences})


def _text_of(rows: Iterable[PartRow]) -> str:
    """Return the rows as text, which is empty if there are none."""
    listed = list(rows)
    return msgspec.json.encode(listed).decode() if listed else ""


def _rows_in(text: str) -> list[PartRow]:
    return msgspec.json.decode(text or "[]", type=list[PartRow])
