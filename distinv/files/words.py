"""Find the words of `suggesting/words.toml` in headings and cells."""

from __future__ import annotations

import re
import tomllib
import unicodedata
from functools import cache, cached_property, lru_cache
from importlib.resources import files
from typing import Literal

from attrs import frozen

_NOT_ALPHANUMERIC = re.compile(r"[\W_]+")
HEADING_CHARS = 500
"""Number of characters of a heading that are examined. This limits run time and cache size."""


def heading_of(cell: object) -> str:
    """Normalize a heading, so that `On hand`, `on_hand` and `ON-HAND:` compare equal."""
    return _normalized(str(cell)[:HEADING_CHARS])


@lru_cache(2_048)
def _normalized(text: str) -> str:
    """Keep only letters and digits, in lower case. Decomposed accents are dropped too."""
    return _NOT_ALPHANUMERIC.sub("", unicodedata.normalize("NFKD", text).casefold())


@frozen(slots=False, eq=False)
class Words:
    """The words for a meaning in all languages. Case, accents and punctuation do not matter."""

    spellings: tuple[str, ...]
    """The entries as the data file has them."""

    @cached_property
    def keys(self) -> frozenset[str]:
        """The entries as `heading_of` normalizes them. A symbol such as `+` stays as it is."""
        return frozenset(heading_of(spelling) or spelling for spelling in self.spellings)

    def matches(self, text: object) -> bool:
        """Return whether the whole text is one of the words."""
        return (heading_of(text) or str(text).strip()) in self.keys

    def occurs_in(self, text: str) -> bool:
        """Return whether the text has one of the words, whatever else it has."""
        return bool(self._pattern.search(_plain_words(text[:HEADING_CHARS])))

    @cached_property
    def _pattern(self) -> re.Pattern[str]:
        alternatives = []
        for spelling in self.spellings:
            start = "" if spelling.startswith("*") else r"\b"
            end = "" if spelling.endswith("*") else r"(?![^\W\d])"
            if words := _plain_words(spelling):
                alternatives.append(start + words.replace(" ", " ?") + end)
        return re.compile("|".join(alternatives))


@cache
def vocabulary() -> dict[str, dict[str, str]]:
    """Return the content of the data file: the words of each meaning, by language."""
    return tomllib.loads(files(__package__).joinpath("suggesting/words.toml").read_text("utf-8"))


@cache
def words_for(*meanings: str) -> Words:
    """Return the words that have any of these meanings."""
    spellings = []
    for meaning in meanings:
        for entries in vocabulary()[meaning].values():
            spellings += [" ".join(entry.split()) for entry in entries.split(",")]
    return Words(tuple(spellings))


def words_of(text: str) -> frozenset[str]:
    """Split `text` at whitespace, so that a vocabulary can be written without quotes and commas."""
    return frozenset(text.split())


MONTHS = words_of(
    """jan janv feb févr fév mar mär mrz mars apr avr abr may mai mag jun juin giu jul juil lug aug
    août ago sep sept set oct okt ott nov dec dez déc dic gen ene"""
)
"""Month names as spreadsheets abbreviate them."""

YES = words_of("yes true ja wahr oui vrai si sí sì verdadero vero 1")
NO = words_of("no false nein falsch non faux falso 0")
_FLAGS = dict.fromkeys((*YES, "y", "j", "x", "sim", "tak"), True)
_FLAGS |= dict.fromkeys((*NO, "n", "nee", "não", "nie", "nej"), False)

BLANKS = words_of(r"- -- – — ? n/a n.a. na nan null none \n") | frozenset(("", "not stocked"))
"""Lowercase cell contents that mean "no value"."""

FRACTIONAL_UNITS = words_of(
    "kg kgs kilogram kilo g gr gram l lt ltr liter litre litro m meter metre metro lb lbs"
)
"""Units in which fractional quantities are common."""

PIECES = words_of(
    """pcs pc piece pieces x ea each unit units count nos no c62 stk stck st stück stueck pièces
    pièce pce pz pza ud uds szt stuks styck ks db qty"""
)
"""Units that simply mean "pieces"."""

PACKS = words_of(
    """box boxes carton cartons ctn case cases pack packs pallet dozen doz pair pairs set bundle
    karton kartons kiste kisten palette paletten packung vpe dutzend paar boîte paquet caja"""
)
"""Packaging units that contain an unknown number of pieces."""

TOTALS = frozenset(("grand total", "sub total", "total général")) | words_of(
    """total totals subtotal sum summe gesamt gesamtsumme zwischensumme insgesamt somme sous-total
    totale suma totaal razem soma subtotale totalt gesamtbestand"""
)
"""Labels of a line that sums up other lines."""

STOCKLESS = words_for("stockless").keys

_CANCELLATIONS = ("cancellation", "storno", "stornierung", "annulation")
_AGENT = re.compile(r" (?:by|durch|vom|von|par|por|da|dal|door) .*")
"""Matches the end of a status that says who acted, as in "cancelled by customer"."""
_AROUND_FLAG = re.compile(
    r"^(?:(?:is|was|order|line|item|date) )+|(?: (?:at|on|am|le|el|il|op|date|datum|flag))+$"
)
"""Matches the words around the status in a heading such as `Is refunded` or `Cancelled at`."""
_LINE_WORD = re.compile(r"line|item|position|artikel|ligne|linea|riga")
_ORDER_WORD = re.compile(r"order|financial|payment|bestell|auftrag|zahlung|commande|pedido|ordine")
_CAMEL_CASE_GAP = re.compile(r"(?<=[a-z])(?=[A-Z])")
_STATUS_CHARS = 200
"""Number of characters of a status that are examined. This limits run time and cache size."""


def flag_of(value: object) -> bool | None:
    """Return the meaning of a yes or a no, or None for any other value."""
    return _FLAGS.get(str(value).strip().casefold())


@lru_cache(2_048)
def _plain_words(text: str) -> str:
    """Return the text in lower case, without accents and with one space between its words.

    Shops spell one status in many ways, such as `PartiallyRefunded` and `partially_refunded`.
    """
    decomposed = unicodedata.normalize("NFKD", text)
    spaced = _CAMEL_CASE_GAP.sub(" ", decomposed)
    unaccented = "".join([char for char in spaced if not unicodedata.combining(char)])
    lowercase = unaccented.casefold().replace("ł", "l")  # Unicode does not decompose this letter.
    return " ".join(re.findall(r"[^\W_]+", lowercase))


def status_key(text: str) -> str:
    """Return the key under which the meaning of a status is looked up.

    The key covers the whole status, because "cancellation refused" is not a cancellation.
    """
    words = _plain_words(text[:_STATUS_CHARS])
    words = words.removeprefix("wc ")  # WooCommerce writes `wc-completed`.
    return _AGENT.sub("", words).replace(" ", "")


def is_cancellation(text: str) -> bool:
    """Return whether a word for "cancelled" can also be the type of a line that undoes another.

    A line called "cancelled" was simply not sold, but a "cancellation" may subtract from a sale.
    """
    return _plain_words(text[:_STATUS_CHARS]).endswith(_CANCELLATIONS)


def flag_key(heading: str) -> str:
    """Return the key of the status that a yes or a date means under a heading like `Paid at`."""
    words = _plain_words(heading[:_STATUS_CHARS])
    return status_key(_AROUND_FLAG.sub("", words))


def scope_of(heading: str) -> Literal["line", "order"] | None:
    """Return whether a column describes one line or the whole order, if its heading says so.

    An empty `Order status` can be filled in from the order's other lines, but a `Line status`
    cannot.
    """
    words = _plain_words(heading[:_STATUS_CHARS])
    if _LINE_WORD.search(words.replace("online", "")):  # An online order is not a line.
        return "line"
    if _ORDER_WORD.search(words):
        return "order"
    return None
