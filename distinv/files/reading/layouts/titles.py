"""Compare the location at which a whole file is booked with those in its titles or sheet name."""

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

from attrs import evolve, frozen

from distinv._util.messages import Message
from distinv.files.formats.cell_formats import folded
from distinv.files.questions import answer, asking
from distinv.files.reading.layouts.places import labeled_place, resembles, sheet_place
from distinv.files.reading.layouts.topics import PLACES, RECIPIENTS
from distinv.files.reading.rows.table import Table
from distinv.files.words import HEADING_CHARS, heading_of, words_for, words_in
from distinv.model import MAIN, Answer, Question


@frozen
class Mention:
    """The locations that one title or sheet name may mean."""

    where: str
    """The place in the file, such as "line 1"."""
    names: Sequence[str]
    """The longest first, because a title with `North East` also mentions `North`."""
    is_explicit: bool
    """Whether the text says where the stock is, as `Store: south` does, unlike `From south`."""
    is_recognized: bool
    """False for a sheet such as `Tool Shop`, which only sounds like a new location."""

    def question(self, booked: str, table: Table) -> Question:
        """Ask whether the lines belong to one of these locations or to the `booked` one."""
        text = Message(
            "{where} mentions the location {name!r}, but the import books every line at {booked!r}",
            where=self.where,
            name=self.names[0],
            booked=booked,
        )
        return _question(text, [*self.names, booked], table)


def check_location(table: Table, sheet: str, earlier: str | None = None) -> None:
    """Raise AnswerNeeded if a title or the sheet's name contradicts the layout.

    `earlier` is the location that was guessed from the title or sheet of an earlier file, if any.
    """
    booked = single_location(table)
    if booked is None or (
        sheet and folded(sheet) == folded(table.location or "") == folded(booked)
    ):
        return  # The lines or the sheet say where they belong.
    if _is_answered_now(table):
        accept_mentions(table, sheet)
        return
    mentions = list(find_mentions(table, sheet, with_main=True))
    if earlier and not table.columns.by_location:
        _confirm_earlier(table, earlier, mentions)
        booked = earlier
    for mention in _without_outweighed(mentions, booked):
        name = mention.names[0]
        if folded(name) == folded(booked) or table.layout.titles.get(name) == booked:
            continue
        if _may_locate(mention, table):
            raise asking(mention.question(booked, table))


def _without_outweighed(mentions: list[Mention], booked: str) -> list[Mention]:
    """Drop titles such as `South Coast Ltd` if one such as `Store: north` confirms the layout."""
    explicit = [mention for mention in mentions if mention.is_explicit]
    if any(booked in mention.names for mention in explicit):
        return explicit
    return mentions


def _is_answered_now(table: Table) -> bool:
    """Return whether this import has an option like `on_hand@north`, which outranks any title."""
    given = table.options.columns
    return isinstance(given, Mapping) and any("@" in role for role in given.values() if role)


def _confirm_earlier(table: Table, earlier: str, mentions: list[Mention]) -> None:
    """Use the location of an earlier file if this file names it too. Raises AnswerNeeded if not.

    Nobody chose that location, and another branch may send a file with the same headings.
    """
    if any(earlier in mention.names for mention in mentions):
        table.layout = evolve(table.layout, location=earlier)
        return
    if mentions:
        raise asking(mentions[0].question(earlier, table))
    text = Message(
        "an earlier file named the location {location!r} in its title or sheet, but this file "
        "does not",
        location=earlier,
    )
    raise asking(_question(text, [earlier, MAIN], table))


def _may_locate(mention: Mention, table: Table) -> bool:
    """Return whether the mention of another location may say where the goods are."""
    if table.kind == "set" or _follows_titles(table):
        return True
    if not mention.is_recognized:  # A sheet such as `Paper Depot` often names the supplier.
        return False
    # A title such as `Delivery from south` does not outweigh a location that a person chose.
    is_chosen = bool(table.location or table.columns.by_location)
    return mention.is_explicit or not is_chosen


def _follows_titles(table: Table) -> bool:
    """Return whether an earlier file was booked where its title said, so that titles matter."""
    return any(name == chosen for name, chosen in table.layout.titles.items())


def _question(text: str, locations: list[str], table: Table) -> Question:
    """Offer these locations. An answer needs a quantity column, which a file of scans lacks."""
    if not quantity_label(table):
        text = Message("{cause}; set the location in the layout", cause=text)
        return Question("location", locations[0], text)
    answers = [book_at(location, table) for location in dict.fromkeys(locations)]
    return Question("location", locations[0], text, tuple(answers))


def book_at(location: str, table: Table) -> Answer:
    """Return the answer that books a whole file at one location, by the role of its quantity."""
    amount = table.wanted.amount
    label = Message("book every line at {location!r}", location=location)
    return answer(label, columns={quantity_label(table): f"{amount}@{location}"})


def quantity_label(table: Table) -> str:
    """Return the heading of the first quantity column, with or without a location, or else ""."""
    for positions in table.columns.by_location.values():
        return table.columns.label(positions[0])
    return table.heading_for(table.wanted.amount) or ""


def single_location(table: Table) -> str | None:
    """Return the location at which every line is booked, or None if a title has no say in it.

    A title such as `Store: south` is compared with it, so that south's list cannot overwrite north.
    A location in the cells or in a heading outranks any title.
    """
    columns = table.columns
    if "location" not in table.wanted.all or table.kind == "count":
        return None  # Items have no location, and a stocktake has its own.
    if table.is_json or table.is_listed or len(columns.by_location) > 1:
        return None
    for location in columns.by_location:
        is_in_heading = _spaced(location) in _spaced(quantity_label(table))
        return None if is_in_heading else location
    if "location" in columns.cells:
        return None
    return table.location or MAIN


def accept_mentions(table: Table, sheet: str) -> None:
    """Record where a file with these titles is booked, so that its layout does not ask again."""
    booked = single_location(table)
    if booked is None:
        return
    titles = dict(table.layout.titles)
    for mention in find_mentions(table, sheet, with_main=booked != MAIN):
        titles[mention.names[0]] = booked
    table.layout = evolve(table.layout, titles=titles)


def find_mentions(table: Table, sheet: str, *, with_main: bool = False) -> Iterator[Mention]:
    """Yield the mentions of locations in the sheet's name, which may be empty, and in the titles.

    The default location counts only `with_main`, and only in a title such as `Store: main`.
    """
    texts: dict[str, str] = {Message("the sheet's name"): sheet}
    for row in table.above:
        # Two cells, `Store` and `Leeds`, say the same as `Store: Leeds`.
        cells = [str(cell).strip() for cell in row.cells]
        title = ": ".join(filter(None, cells))
        texts[Message("line {line}", line=row.line)] = title[:HEADING_CHARS]
    for where, text in texts.items():
        names = _locations_in(text, table, is_sheet=text == sheet)
        # A bare number is more likely a week or a page than a numbered location.
        names = [name for name in names if any(map(str.isalpha, name))]
        if with_main and not names and text != sheet and _states_location(text, MAIN):
            names = [MAIN]
        if names:
            names.sort(key=len, reverse=True)
            is_recognized = text != sheet or _is_branch(names[0], table)
            yield Mention(where, names, _states_location(text, names[0]), is_recognized)


def _is_branch(name: str, table: Table) -> bool:
    """Return whether a sheet names an existing location, or is like `Store 2` or `Branch Leeds`."""
    if name in table.locations:
        return True
    may_be_supplier = table.wanted.subject == "changes"
    if may_be_supplier and any(title not in table.locations for title in table.layout.titles):
        return False  # A person has answered that such a name is no location.
    words = words_in(name)
    if any(PLACES.intersection(words, words_in(location)) for location in table.locations):
        return True  # Beside an existing `Leeds Shop`, a `York Shop` is a new branch.
    if may_be_supplier and PLACES.isdisjoint(words[:1]):
        return False
    is_numbered = PLACES.issuperset([word for word in words if len(word) > 1])  # Or `Depot B`.
    return is_numbered or words_for("place_branch").occurs_in(name)


def _states_location(text: str, name: str) -> bool:
    """Return whether a text has `Store: name`, or nothing but the name and a word like `Store`.

    Such a title says where the stock is, whereas `From south` may name where it came from.
    """
    parts = [part for part in text.split(":") if part.strip()]
    for label, value in pairwise(parts):
        announces_place = heading_of(label) in PLACES or RECIPIENTS.matches(label)
        if announces_place and _spaced(name) in _spaced(value):
            return True
    before, found, after = _spaced(text).partition(_spaced(name))
    has_only_places = PLACES.issuperset([*before.split(), *after.split()])
    return bool(found) and (has_only_places or RECIPIENTS.occurs_in(before))


def _locations_in(text: str, table: Table, *, is_sheet: bool) -> list[str]:
    """Return the existing locations that a text mentions, or else a new one that it announces."""
    branches = [name for name in table.locations if name != MAIN]
    words = _spaced(text)
    existing = [name for name in branches if _spaced(name) in words]
    if not existing and is_sheet:  # The name of a sheet is often shortened.
        existing = [name for name in branches if resembles(text, name)]
    if existing or table.kind == "orders":  # Nothing can be sold at a new location.
        return existing
    # The sheet of a delivery is often named after the supplier, such as "Paper Depot".
    may_name_branch = is_sheet and (table.kind == "set" or bool(branches))
    new = sheet_place(text) if may_name_branch else labeled_place(text)
    return [new] if new else []


def _spaced(text: str) -> str:
    """Return the normalized words of `text` between spaces, so that `in` matches whole words."""
    words = re.findall(r"[^\W_]+", text)
    return f" {' '.join(map(heading_of, words))} "
