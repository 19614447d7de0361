"""Compare the location at which a layout books a whole file with the one that the file names."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import evolve

from distinv._util.messages import Message
from distinv.files.questions import asking
from distinv.files.reading.cell_formats import folded
from distinv.files.reading.table import Table
from distinv.files.suggesting.titles import (
    Mention,
    accept_mentions,
    book_at,
    find_mentions,
    quantity_label,
    single_location,
)
from distinv.files.suggesting.topics import PLACES, words_in
from distinv.model import MAIN, Question


def check_location(table: Table, sheet: str, earlier: str) -> None:
    """Raise AnswerNeeded if a title or the sheet's name contradicts the layout.

    `earlier` is the location that was guessed from the title or sheet of an earlier file, or "".
    """
    booked = single_location(table)
    if booked is None or (sheet and folded(sheet) == folded(table.location) == folded(booked)):
        return  # The lines or the sheet say where they belong.
    if _is_answered_now(table):
        accept_mentions(table, sheet)
        return
    mentions = list(find_mentions(table, sheet, with_main=True))
    if earlier and not table.columns.by_location:
        _confirm_earlier(table, earlier, mentions)
        booked = earlier
    for mention in _without_outweighed(mentions, booked):
        name = mention.likeliest_first[0]
        if folded(name) == folded(booked) or table.layout.titles.get(name) == booked:
            continue
        question = _ask_about(mention, booked, table)
        if _must_ask(mention, booked, table) and not _may_be_supplier(name, sheet, table):
            raise asking(question)
        table.notes.append(question.text)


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
        raise asking(_ask_about(mentions[0], earlier, table))
    text = Message(
        "an earlier file named the location {location!r} in its title or sheet, but this file "
        "does not",
        location=earlier,
    )
    raise asking(_question(text, [earlier, MAIN], table))


def _must_ask(mention: Mention, booked: str, table: Table) -> bool:
    """Return whether the mention of another location stops the import, or only earns a note.

    A title such as `Delivery from south` need not say where the goods are, so it does not outweigh
    a location that a person chose, or may have chosen.
    """
    layout = table.layout
    entry = f"columns.{quantity_label(table)}"
    knows_answers = layout.is_guess(entry) or layout.is_decision(entry)
    is_default = not table.location and not table.columns.by_location
    if knows_answers and is_default:
        return True  # An import without a layout asks too.
    may_locate = mention.is_explicit or table.kind == "set"
    if _follows_titles(table) or (layout.titles and may_locate):
        return True  # These files name their location, and now it is another.
    if not knows_answers and booked == MAIN and not is_default:
        return False  # `on_hand@main` has no other use than to answer this question.
    if mention.likeliest_first[0] not in table.locations or booked in mention.names:
        return False
    return may_locate


def _follows_titles(table: Table) -> bool:
    """Return whether an earlier file was booked where its title said, so that titles matter."""
    return any(name == chosen for name, chosen in table.layout.titles.items())


def _may_be_supplier(name: str, sheet: str, table: Table) -> bool:
    """Return whether a delivery's sheet, such as `Tool Shop`, only sounds like a new location.

    Every supplier has another name, so a question about each would stop the job again and again.
    """
    if table.wanted.subject != "changes" or name not in sheet or name in table.locations:
        return False
    if _follows_titles(table):
        return False
    if any(title not in table.locations for title in table.layout.titles):
        return True  # A person has answered that such a name is no location.
    words = words_in(name)
    if PLACES.issuperset(words[:1]):  # `Branch East` and `Store 2` are not names of companies.
        return False
    # Beside an existing `North Shop`, an `East Shop` is probably a new branch.
    kinds_of_place = PLACES.intersection(words)
    return all(kinds_of_place.isdisjoint(words_in(location)) for location in table.locations)


def _ask_about(mention: Mention, booked: str, table: Table) -> Question:
    """Ask whether the file or the layout is right about the location."""
    names = mention.likeliest_first
    text = Message(
        "{where} mentions the location {name!r}, but the layout books every line at {booked!r}",
        where=mention.where,
        name=names[0],
        booked=booked,
    )
    return _question(text, [*names, booked], table)


def _question(text: str, locations: list[str], table: Table) -> Question:
    """Offer these locations. An answer needs a quantity column, which a file of scans lacks."""
    if not quantity_label(table):
        text = Message("{cause}; set the location in the layout", cause=text)
        return Question("location", locations[0], text)
    answers = [book_at(location, table) for location in dict.fromkeys(locations)]
    return Question("location", locations[0], text, tuple(answers))
