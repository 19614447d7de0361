"""The quantities that a visitor types, into a field that a scanner may have filled instead."""

from distinv.model import Item
from distinv.web.page.frame.language import FormError, QuantityQuestioned
from distinv.web.page.frame.visit import Visit

_CODE_CHARS_MIN, _CODE_CHARS_MAX = 4, 40
"""Lengths of a code that is recognized next to other text in a field."""


def typed_quantity(visit: Visit, text: str, item: Item, confirmed: str | None = None) -> int:
    """Parse the text of a quantity field. Raises FormError.

    A number that may be a scanned code is accepted only if `confirmed` repeats it. That
    argument defaults to the form's field of the same name.
    """
    _, text = visit.language, text.strip()
    shown_unit = visit.form.get("shown_unit", item.unit)
    if shown_unit != item.unit:
        advice = _("Check the quantity, and send the form again.")
        raise FormError(f"{_.unit_change(item, shown_unit)} {advice}")
    if confirmed is None:
        confirmed = visit.form.get("confirmed", "")
    if text == confirmed or (found := code_in(visit, text)) is None:
        return _.quantity(text, item)
    values = {"text": text, "code": found[0], "name": visit.name_of(found[1])}
    try:
        _.quantity(text, item)
    except FormError:
        raise FormError(
            _("“{text}” is not a quantity: {code} is the code of {name}.", **values)
        ) from None
    raise QuantityQuestioned(
        _("Is {text} really the quantity? {code} is the code of {name}.", **values), text
    )


def code_in(visit: Visit, text: str) -> tuple[str, str] | None:
    """Return a code that a scanner may have typed into a field, and the SKU that it means.

    The code may precede or follow text that was already in the field.
    """
    sizes = range(min(len(text) - 1, _CODE_CHARS_MAX), _CODE_CHARS_MIN - 1, -1)
    for code in text, *[part for size in sizes for part in (text[-size:], text[:size])]:
        if skus := visit.stock.copy.scanned(code):
            return code, skus[0]
    return None
