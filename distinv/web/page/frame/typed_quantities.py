"""The quantities that a visitor types, into a field that a scanner may have filled instead."""

import re

from distinv.model import Item
from distinv.web.page.frame.language import FormError, QuantityQuestioned
from distinv.web.page.frame.visit import Visit

_CODE_CHARS_MIN, _CODE_CHARS_MAX = 4, 40
"""Lengths of a code that is recognized next to other text in a field."""
_TIMES = re.compile(r"\s*[xX×*]\s*")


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


def typed_total(visit: Visit, text: str, item: Item) -> int:
    """Parse a sum of quantities and products, such as `3x24 + 5`. Raises FormError."""
    terms = text.removeprefix("+").split("+")
    return sum(_typed_term(visit, term.strip(), item) for term in terms)


def _typed_term(visit: Visit, term: str, item: Item) -> int:
    factors = _TIMES.split(term)
    if len(factors) == 2 and all(factors) and code_in(visit, term) is None:
        for packs, content in factors, factors[::-1]:
            if packs.isdecimal():
                whole_packs = visit.language.quantity(packs, Item(""))
                return whole_packs * typed_quantity(visit, content, item)
    return typed_quantity(visit, term, item)


def code_in(visit: Visit, text: str) -> tuple[str, str] | None:
    """Return a code that a scanner may have typed into a field, and the SKU that it means.

    The code may precede or follow text that was already in the field.
    """
    sizes = range(min(len(text) - 1, _CODE_CHARS_MAX), _CODE_CHARS_MIN - 1, -1)
    for code in text, *[part for size in sizes for part in (text[-size:], text[:size])]:
        if skus := visit.stock.copy.scanned(code):
            return code, skus[0]
    return None
