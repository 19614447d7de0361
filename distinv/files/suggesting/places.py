"""Recognize the names of locations in headings, titles and cells, such as `Stock [North]`."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from functools import lru_cache
from itertools import pairwise

from distinv.files.questions import answer
from distinv.files.suggesting.headings import GROUPS
from distinv.files.suggesting.topics import PLACES, topic_of
from distinv.files.words import FRACTIONAL_UNITS, HEADING_CHARS, PACKS, PIECES, heading_of, words_of
from distinv.model import MAIN, Answer

_WORD = re.compile(r"[A-Z]?[a-z]+(?=[A-Z][a-z])|[^\W_]+")
_SUFFIX = re.compile(r"(.+?)(?:[\[(]([^\[\]()]+)[\])]|\.(\w[^.]*))\s*")
_STOCK = frozenset().union(*GROUPS["on_hand"]) | words_of(
    """qty quantity quantities stocks hand menge anzahl quantite qte cantidad quantita qta aantal
    quantidade ilosc saldo"""
)
_LINKS = words_of("on at in by per im en au a de du por je nach level levels")
_DEFAULTS = words_of(
    "main default standard primary hauptlager haupt principal principale all alle tous todos tutti"
)
_REPORTS = words_of("export import report list liste data daten sheet overview summary")
_UNITS = FRACTIONAL_UNITS | PACKS | PIECES


@lru_cache(2_048)
def _words(text: str) -> tuple[str, ...]:
    return tuple(map(heading_of, _WORD.findall(text[:HEADING_CHARS])))


def mentions_stock(heading: str) -> bool:
    return not _STOCK.isdisjoint(_words(heading))


def mentions_place(text: str) -> bool:
    return any(word in PLACES or word.removesuffix("s") in PLACES for word in _words(text))


def means_main(name: str) -> bool:
    """Return whether a name such as `Main warehouse` or `All` stands for the default location."""
    return bool(rest := {*_words(name)} - PLACES) and rest <= _DEFAULTS


def resembles(name: str, location: str) -> bool:
    """Return whether one name is a part of the other, as `Leeds` is of `Leeds store`."""
    one, other = ({*_words(each)} - PLACES - _STOCK for each in (name, location))
    return any(map(str.isalpha, one & other)) and (one <= other or other <= one)


def naming_places(words: Sequence[str], locations: Collection[str]) -> list[str]:
    """Return the values that are like `Depot 2` or an existing location, if most of them are."""
    if MAIN in words and len(words) > 1:
        return [MAIN]
    found = [at for at in words if mentions_place(at) or any(resembles(at, x) for x in locations)]
    return found if 2 * len(found) > len(words) else []


def sheet_place(sheet: str) -> str:
    """Return the location in a sheet's name such as `Stock Branch South`, or else ""."""
    name = possible_place(sheet) or sheet.strip()
    rest = [word for word in _words(name) if word not in PLACES and word not in _STOCK | _LINKS]
    is_name = any(
        len(word) < 4 if word.isdigit() else word not in _REPORTS and not topic_of(word)
        for word in rest
    )
    return name if is_name and mentions_place(sheet) and not means_main(name) else ""


def labeled_place(title: str) -> str:
    """Return the location in a title such as `Warehouse: Leeds`, or else ""."""
    parts = [part.strip() for part in title.split(":") if part.strip()]
    names = [name for label, name in pairwise(parts) if topic_of(label) == "place"]
    return names[0] if names and not means_main(names[0]) else ""


def section_place(cells: Sequence[object], locations: Sequence[str]) -> str:
    """Return the location if a row has nothing but its name, as in a grouped report, or else ""."""
    texts = [text[:HEADING_CHARS] for cell in cells if (text := str(cell).strip())]
    if not 0 < len(texts) <= 2:
        return ""
    text = ":".join(texts)
    return _by_words(tuple(locations)).get(_words(text)) or labeled_place(text)


@lru_cache(1)
def _by_words(locations: tuple[str, ...]) -> dict[tuple[str, ...], str]:
    return {_words(name): name for name in locations if name != MAIN and not name.isdigit()}


def ends_in_place(heading: str) -> bool:
    """Return whether a heading such as `Default warehouse` names a kind of location."""
    is_open = topic_of(heading) in ("", "count", "status") and not mentions_stock(heading)
    return is_open and not PLACES.isdisjoint(_words(heading)[-1:])


def existing_place(heading: str, locations: Sequence[str]) -> str:
    """Return the location if a heading has only its name and words for stock, or else ""."""
    if not mentions_stock(heading):
        return ""
    text = f" {' '.join(_words(heading))} "
    for name in sorted(locations, key=len, reverse=True):
        before, found, after = text.rpartition(f" {' '.join(_words(name))} ")
        rest = {*before.split(), *after.split()}
        if found and rest & _STOCK and not rest - _STOCK - _LINKS - PLACES:
            return name
    return ""


@lru_cache(2_048)
def possible_place(heading: str) -> str:
    """Return the part of a heading for stock that could be the name of a location, or else ""."""
    heading = heading[:HEADING_CHARS]
    if not mentions_stock(heading) or topic_of(heading) == "money":
        return ""
    if (found := _SUFFIX.fullmatch(heading)) and not (
        {*_words(found[1])} - _STOCK - _LINKS - PLACES
    ):
        name = (found[2] or found[3]).strip()
    else:
        words = [*_WORD.finditer(heading)]
        kept = [at for at, each in enumerate(words) if heading_of(each[0]) not in _STOCK | _LINKS]
        if not kept:
            return ""
        end = len(words) - 1 if mentions_stock(heading[: words[kept[0]].start()]) else kept[-1]
        name = heading[words[kept[0]].start() : words[end].end()]
    if mentions_stock(name) or name.casefold() in _UNITS:
        return ""
    is_place = mentions_place(heading) or topic_of(name) in ("", "reversal")
    return name if is_place else ""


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
    starts = {label.partition(" ")[0] for label in labels}
    names = dict(known or {})
    for label in labels:
        name = existing_place(label, locations) or possible_place(label)
        if not name and heading_of(label) in _STOCK:
            name = MAIN
        elif not name and len(starts) == 1 < len(labels) and not mentions_place(*starts):
            name = label.partition(" ")[2]
        names[label] = existing.get(heading_of(name or label), name or label)
    if len(set(names.values())) < len(names):
        return []
    columns = {label: f"{amount}@{name}" for label, name in names.items()}
    shown = f"{', '.join(map(repr, names.values())):.200}"
    return [answer(f"read one column per location ({shown})", columns=columns)]
