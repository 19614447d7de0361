"""Recognize the names of locations in headings, titles and cells, such as `Stock [North]`."""

import re
from collections.abc import Collection, Mapping, Sequence
from functools import lru_cache
from itertools import pairwise

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.files.reading.layouts.topics import PLACES, RECIPIENTS, topic_of
from distinv.files.words import HEADING_CHARS, heading_of, words_for
from distinv.model import MAIN, Answer

_WORD = re.compile(r"[A-Z]?[a-z]+(?=[A-Z][a-z])|[^\W_]+")
_SUFFIX = re.compile(r"(?P<start>.+?)(?:[\[(](?P<enclosed>[^\[\]()]+)[\])]|\.(?P<key>\w[^.]*))\s*")
"""Matches `Stock [North]`, `Stock (North)` and the nested JSON key `stock.north`."""
_STOCK = words_for("heading_on_hand", "heading_stock", "place_quantity").keys
_STOCK_PHRASE = _STOCK | words_for("place_link").keys
_GENERIC = _STOCK_PHRASE | PLACES
"""The words of a phrase such as "stock at branch", which do not say which location it is."""
_DEFAULTS = words_for("place_default").keys
_REPORTS = words_for("place_report").keys
_UNITS = words_for("unit_fractional", "unit_pack", "unit_piece").exact


@lru_cache(2_048)
def _words(text: str) -> tuple[str, ...]:
    """Return the normalized words of a text, also if it is written like `stockNorth`."""
    return tuple(map(heading_of, _WORD.findall(text[:HEADING_CHARS])))


def mentions_stock(heading: str) -> bool:
    """Return whether a heading has a word such as "stock" or "qty", and so may hold quantities."""
    return not _STOCK.isdisjoint(_words(heading))


def mentions_place(text: str) -> bool:
    """Return whether a text has a word for a kind of location, such as "depot" or "stores"."""
    return any(word in PLACES or word.removesuffix("s") in PLACES for word in _words(text))


def means_main(name: str) -> bool:
    """Return whether a name such as `Main warehouse` or `All` stands for the default location.

    Programs name even their only location, which must not be taken for a new branch.
    """
    distinctive = set(_words(name)) - PLACES
    return bool(distinctive) and distinctive <= _DEFAULTS


def resembles(name: str, location: str) -> bool:
    """Return whether one name is a part of the other, as `Leeds` is of `Leeds store`."""
    one = set(_words(name)) - PLACES - _STOCK
    other = set(_words(location)) - PLACES - _STOCK
    shares_word = any(map(str.isalpha, one & other))  # A shared number is a coincidence.
    return shares_word and (one <= other or other <= one)


def naming_places(values: Sequence[str], locations: Collection[str]) -> list[str]:
    """Return the values that are like `Depot 2` or an existing location, if most of them are.

    This finds locations under an unknown heading. A lone match may be a supplier like "Paper
    Depot".
    """
    if MAIN in values and len(values) > 1:  # The others are then likely to be locations too.
        return [MAIN]
    found = []
    for value in values:
        if mentions_place(value) or any(resembles(value, location) for location in locations):
            found.append(value)
    return found if 2 * len(found) > len(values) else []


def sheet_place(sheet: str) -> str:
    """Return the location in a sheet's name such as `Stock Branch South`, or else ""."""
    name = possible_place(sheet) or sheet.strip()
    if not mentions_place(sheet) or means_main(name):
        return ""
    return name if any(map(_could_identify_place, _words(name))) else ""


def _could_identify_place(word: str) -> bool:
    """Return whether a word tells branches apart, unlike those of `Warehouse report 2026`."""
    if word.isdigit():
        return len(word) < 4  # A longer number is a year or a date.
    return word not in _GENERIC and word not in _REPORTS and not topic_of(word)


def labeled_place(title: str) -> str:
    """Return the location in a title such as `Warehouse: Leeds`, or "" for none or the default."""
    parts = [part.strip() for part in title.split(":") if part.strip()]
    for label, name in pairwise(parts):
        if topic_of(label) == "place":
            return "" if means_main(name) else name
    return ""


def section_place(cells: Sequence[object], locations: Sequence[str]) -> str:
    """Return the location if a row has nothing but its name, as in a grouped report, or else ""."""
    texts = [text[:HEADING_CHARS] for cell in cells if (text := str(cell).strip())]
    if len(texts) not in (1, 2):  # A label such as `Branch` may have a cell of its own.
        return ""
    title = ":".join(texts)
    existing = _branches_by_words(tuple(locations))
    label, _, name = title.partition(":")
    if RECIPIENTS.matches(label):
        return existing.get(_words(name), "")
    return existing.get(_words(title)) or labeled_place(title)


@lru_cache(1)
def _branches_by_words(locations: tuple[str, ...]) -> dict[tuple[str, ...], str]:
    """Index the locations that a section title can name. A lone number may be a SKU or a sum."""
    return {_words(name): name for name in locations if name != MAIN and not name.isdigit()}


def existing_place(heading: str, locations: Sequence[str]) -> str:
    """Return the location if a heading has only its name and words for stock, or else "".

    `Stock at North` qualifies. `Min stock North` does not, as any other word may change the
    meaning.
    """
    if not mentions_stock(heading):
        return ""
    text = f" {' '.join(_words(heading))} "  # The spaces make only whole words match.
    for name in sorted(locations, key=len, reverse=True):  # `North store` wins over `North`.
        before, found, after = text.rpartition(f" {' '.join(_words(name))} ")
        other_words = {*before.split(), *after.split()}
        if found and other_words & _STOCK and other_words <= _GENERIC:
            return name
    return ""


@lru_cache(2_048)
def possible_place(heading: str) -> str:
    """Return the part of a heading for stock that could be the name of a location, or else "".

    `Stock Leeds` gives `Leeds`, to be offered as a new location. `Stock (kg)` only states a unit.
    """
    heading = heading[:HEADING_CHARS]
    if not mentions_stock(heading) or topic_of(heading) == "money":
        return ""
    name = _qualifier(heading)
    if mentions_stock(name) or name.casefold() in _UNITS:
        return ""
    # `Stock reserved` names no location, but returned or damaged goods often have their own.
    is_place = mentions_place(heading) or topic_of(name) in ("", "reversal")
    return name if is_place else ""


def _qualifier(heading: str) -> str:
    """Return the rest of a heading for stock, as written: `North` for `Stock at North`."""
    match = _SUFFIX.fullmatch(heading)
    if match and _GENERIC.issuperset(_words(match["start"])):
        return (match["enclosed"] or match["key"]).strip()
    words = list(_WORD.finditer(heading))
    distinctive = [word for word in words if heading_of(word[0]) not in _STOCK_PHRASE]
    if not distinctive:
        return ""
    start = distinctive[0].start()
    if mentions_stock(heading[:start]):  # In `Stock Hall A`, the "a" belongs to the name.
        return heading[start : words[-1].end()]
    return heading[start : distinctive[-1].end()]


def per_location(
    labels: Sequence[str],
    amount: str,
    locations: Sequence[str],
    known: Mapping[str, str] | None = None,
) -> list[Answer]:
    """Return the answer that reads each column as one location, unless two would be the same.

    `known` holds the location of each column that is already read.
    """
    existing = {heading_of(name): name for name in locations}
    has_prefix = _share_first_word(labels)
    names = dict(known or {})
    for label in labels:
        name = _location_for(label, locations, has_prefix=has_prefix)
        names[label] = existing.get(heading_of(name), name)
    if len(set(names.values())) < len(names):
        return []
    text = Message(
        "read one column per location ({locations:.200})",
        locations=", ".join(map(repr, names.values())),
    )
    return [answer(text, columns={label: f"{amount}@{name}" for label, name in names.items()})]


def _share_first_word(labels: Sequence[str]) -> bool:
    """Return whether all headings start with one word, which is then an unknown word for stock."""
    first_words = {label.partition(" ")[0] for label in labels}
    if len(labels) < 2 or len(first_words) > 1:
        return False
    return not mentions_place(first_words.pop())  # `Depot 1` and `Depot 2` are whole names.


def _location_for(label: str, locations: Sequence[str], *, has_prefix: bool) -> str:
    """Return the location to suggest for a column. A plain `Stock` is the default location."""
    if name := existing_place(label, locations) or possible_place(label):
        return name
    if heading_of(label) in _STOCK:
        return MAIN
    if has_prefix:
        return label.partition(" ")[2] or label
    return label
