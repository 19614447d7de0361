"""Find the words of `words.toml` in headings and cells."""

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
    lowercase = unicodedata.normalize("NFKD", text).casefold()
    return _NOT_ALPHANUMERIC.sub("", lowercase)


@frozen(slots=False, eq=False)
class Words:
    """The words for a meaning in all languages. Case, accents and punctuation do not matter."""

    spellings: tuple[str, ...]
    """The entries as the data file has them."""

    @cached_property
    def keys(self) -> frozenset[str]:
        """The entries as `heading_of` normalizes them. A symbol such as `+` stays as it is."""
        keys = frozenset(heading_of(spelling) or spelling for spelling in self.spellings)
        # A file may omit a stroke, but not add one: Polish `skład` is not Czech `sklad`.
        return keys | {key.replace("ł", "l") for key in keys}

    @cached_property
    def exact(self) -> frozenset[str]:
        """The entries with only their case folded, for cells in which `N/A` is not `N-A`."""
        return frozenset(spelling.casefold() for spelling in self.spellings)

    @property
    def regex(self) -> str:
        """A group that matches any entry in lower case, for use in a larger expression."""
        alternatives = [re.escape(spelling.casefold()) for spelling in self.spellings]
        return f"(?:{'|'.join(alternatives)})"

    def matches(self, text: object) -> bool:
        """Return whether the whole text is one of the words."""
        return (heading_of(text) or str(text).strip()) in self.keys

    def occurs_in(self, text: str) -> bool:
        """Return whether the text has one of the words, whatever else it has."""
        return bool(self._pattern.search(_plain_words(text[:HEADING_CHARS])))

    def first_in(self, text: str) -> str:
        """Return the first of the words that the text has, in lower case, or else ""."""
        found = self._pattern.search(_plain_words(text[:HEADING_CHARS]))
        return found[0] if found else ""

    def others_in(self, text: str) -> list[str]:
        """Return the words of a text that are not among these."""
        return words_in(self._pattern.sub(" ", _plain_words(text[:HEADING_CHARS])))

    @cached_property
    def _pattern(self) -> re.Pattern[str]:
        alternatives = []
        for spelling in self.spellings:
            start = "" if spelling.startswith("*") else r"\b"
            end = r"\w*" if spelling.endswith("*") else r"(?![^\W\d])"
            if words := _plain_words(spelling):
                alternatives.append(start + words.replace(" ", " ?") + end)
        return re.compile("|".join(alternatives))


@cache
def vocabulary() -> dict[str, dict[str, str]]:
    """Return the content of the data file: the words of each meaning, by language."""
    return tomllib.loads(files(__package__).joinpath("words.toml").read_text("utf-8"))


@cache
def words_for(*meanings: str) -> Words:
    """Return the words that have any of these meanings."""
    spellings = []
    for meaning in meanings:
        for entries in vocabulary()[meaning].values():
            spellings += [" ".join(entry.split()) for entry in entries.split(",")]
    return Words(tuple(spellings))


MONTH_NAMES = tuple(f"month_{number}" for number in range(1, 13))
"""The meanings that hold the names of the months."""
YES = words_for("fixed_sheet_true").exact
NO = words_for("fixed_sheet_false").exact
BLANKS = words_for("cell_blank").exact | {""}
TOTALS = words_for("cell_total").exact
FRACTIONAL_UNITS = words_for("unit_fractional").exact
PIECES = words_for("unit_piece").exact
PACKS = words_for("unit_pack").exact
STOCKLESS = words_for("stockless").keys

_FLAGS = dict.fromkeys(words_for("cell_yes").exact, True)
_FLAGS |= dict.fromkeys(words_for("cell_no").exact, False)
_CANCELLATIONS = tuple(words_for("status_cancellation").keys)
_AGENT = re.compile(f" {words_for('fixed_status_agent').regex} .*")
_AROUND_FLAG = re.compile(
    f"^(?:{words_for('fixed_status_prefix').regex} )+"
    f"|(?: {words_for('fixed_status_suffix').regex})+$"
)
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


def words_in(text: str) -> list[str]:
    """Return the normalized words of a text, also of one like `packSize`, without numbers."""
    return re.findall(r"[^\W\d]+", _plain_words(text[:HEADING_CHARS]))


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
    return heading_of(text[:_STATUS_CHARS]).endswith(_CANCELLATIONS)


def flag_key(heading: str) -> str:
    """Return the key of the status that a yes or a date means under a heading like `Paid at`."""
    words = _plain_words(heading[:_STATUS_CHARS])
    return status_key(_AROUND_FLAG.sub("", words))


@lru_cache(256)
def scope_of(heading: str) -> Literal["line", "order"] | None:
    """Return whether a column describes one line or the whole order, if its heading says so.

    An empty `Order status` can be filled in from the order's other lines, but a `Line status`
    cannot.
    """
    words = _plain_words(heading[:_STATUS_CHARS])
    words = words.replace("online", "")  # An online order is not a line.
    if words_for("heading_part_line").occurs_in(words):
        return "line"
    if words_for("heading_part_order").occurs_in(words):
        return "order"
    return None
