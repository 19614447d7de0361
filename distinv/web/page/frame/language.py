"""Localization of the page: translations, and formatting and parsing of numbers."""

import re
import tomllib
from collections.abc import Mapping, Sequence
from decimal import Decimal
from importlib.resources import files

from attrs import frozen

from distinv._util.messages import translate
from distinv.model import Item

_FOLDER = files("distinv.web.page")
_NUMBER = re.compile(r"([+-]?)([0-9]{0,7})(?:([.,])([0-9]{1,18}))?")
"""Matches a quantity entered in a form. Only seven integer digits are allowed, so that a scanned
barcode is not mistaken for a quantity.
"""


class FormError(Exception):
    """Invalid form input. The message is in the visitor's language."""


class QuantityQuestioned(FormError):
    """A quantity may be a scanned code. The form is accepted once the visitor confirms it."""

    def __init__(self, message: str, text: str) -> None:
        super().__init__(message)
        self.text = text


@frozen
class Language:
    code: str
    decimal: str
    thousands: str
    texts: Mapping[str, str]
    """Translations, keyed by the English text."""
    templates: Mapping[str, str]
    """Translations of the templates of the importer's messages."""

    def __call__(self, text: str, /, **values: object) -> str:
        return self.texts.get(text, text).format(**values)

    @property
    def is_english(self) -> bool:
        """Whether the texts of the servers and of the operating system need no translation."""
        return self.code == "en"

    def translate(self, text: str) -> str:
        """Translate a `Message`. Any other text stays as it is."""
        return translate(text, self.templates)

    def message(self, text: str) -> str:
        """Translate a `Message`, and start it with a capital letter."""
        text = self.translate(text)
        return text[:1].upper() + text[1:]

    def number(self, quantity: int, item: Item | None = None, *, signed: bool = False) -> str:
        """Format a quantity in the item's unit."""
        item = item or Item("")
        return self.amount(item.from_units(quantity), item.unit, signed=signed)

    def amount(self, amount: Decimal, unit: str, *, signed: bool = False) -> str:
        text = format(amount.normalize(), "+,f" if signed and amount else ",f")
        text = text.translate(str.maketrans(".,-", f"{self.decimal}{self.thousands}−"))
        return text if unit in ("each", "") else f"{text}\xa0{unit}"

    def some_of(self, names: Sequence[str], count: int, separator: str = ", ") -> str:
        """Join the first `count` names, and say how many are left out."""
        shown = separator.join(names[:count])
        if len(names) <= count:
            return shown
        rest = self("and {count} more", count=self.number(len(names) - count))
        return f"{shown} {rest}"

    def unit_name(self, unit: str) -> str:
        return self("pieces") if unit == "each" else unit

    def unit_change(self, item: Item, former_unit: str) -> str:
        """Return the sentence that says that an item has another unit now."""
        return self(
            "The unit of {name} has changed from {old} to {new}.",
            name=item.name or item.sku,
            old=self.unit_name(former_unit),
            new=self.unit_name(item.unit),
        )

    def irreversible_unit_change(self) -> str:
        """Return why goods that were booked in another unit or scale cannot be taken back."""
        cause = self("Not booked: an item’s unit or decimal places have changed since.")
        advice = self("Correct the stock on the item’s page instead.")
        return f"{cause} {advice}"

    def entry(self, quantity: int, item: Item) -> str:
        """Format a quantity as the text of an input field."""
        return format(item.from_units(quantity).normalize(), "f").replace(".", self.decimal)

    def quantity(self, text: str, item: Item) -> int:
        """Parse a quantity entered in the item's unit. Raises FormError.

        The decimal separator can be `.` or `,`. Input that looks like it has a thousands separator,
        such as `1,250` in English, is rejected.
        """
        found = _NUMBER.fullmatch(text.strip().replace("−", "-"))
        sign, whole, mark, decimals = found.groups("") if found else ("", "", "", "")
        if not (whole or decimals):
            raise FormError(
                self(
                    "“{text}” is not a quantity. Enter a number of up to 7 digits.", text=text[:40]
                )
            )
        if sign == "-":
            raise FormError(self("Enter the quantity without a minus sign."))
        if mark == self.thousands and len(decimals) == 3 and whole.strip("0"):
            problem = self("Enter the quantity without a thousands separator.")
            if item.scale >= len(decimals):  # The figure may be a weight from another language.
                example = f"{whole}{self.decimal}{decimals}"
                problem += " " + self("For decimals, write {example}.", example=example)
            raise FormError(problem)
        if len(decimals) > item.scale:
            raise FormError(
                self("This item allows at most {places} decimal places.", places=item.scale)
            )
        return item.to_units(f"0{whole}.{decimals}0")


def _catalog(name: str) -> dict[str, str]:
    return tomllib.loads((_FOLDER / f"{name}.toml").read_text("utf-8"))


def _catalogs(folder: str) -> dict[str, str]:
    """Merge the catalogs in a folder."""
    merged: dict[str, str] = {}
    for path in sorted((_FOLDER / folder).iterdir(), key=str):
        if path.name.endswith(".toml"):
            merged.update(tomllib.loads(path.read_text("utf-8")))
    return merged


LANGUAGES = {
    "en": Language("en", ".", ",", {}, _catalog("en_rejections")),
    "de": Language("de", ",", ".", _catalogs("de"), _catalogs("de_importer")),
}


def choose_language(chosen: str, accept_language: str) -> Language:
    """Return the language that the visitor chose, or else the browser's first supported one."""
    codes = [chosen, *[part.strip()[:2].lower() for part in accept_language.split(",")]]
    return LANGUAGES[next((code for code in codes if code in LANGUAGES), "en")]
