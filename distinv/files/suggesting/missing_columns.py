"""Ask for a required column that a file lacks, or that is empty in every line."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from distinv.files.questions import answer
from distinv.files.reading.cell_formats import is_blank, number_of
from distinv.files.reading.columns import Columns
from distinv.files.reading.import_rows import ORDER_DETAILS
from distinv.files.suggesting import places
from distinv.files.suggesting.columns import system_of
from distinv.files.suggesting.headings import direction_of, matches
from distinv.files.suggesting.topics import topic_of
from distinv.files.words import flag_of, heading_of
from distinv.model import Answer, Question

DATE = re.compile(r"(?:\d{4}([-./])\d\d?\1\d\d?|\d\d?([-./])\d\d?\2\d\d(?:\d\d)?)(?:$|[ T])")
_HINTS = {
    "sku": re.compile("sku|(?<!zip)(?<!post)code|artikel|article|item|^part|^material|listing"),
    "reference": re.compile(
        "order(?!date)|invoice|receipt|transaction|ticket|bestell|auftrag|commande|pedido|ordine"
    ),
}
"""Parts of the headings that are offered first for a column."""


def is_number(cell: Any) -> bool:
    """Return whether a cell starts with a number, as quantities and dates do."""
    return str(cell).lstrip(" '+-−(")[:1].isdigit()


def _cells(rows: Sequence[Sequence[Any]], at: int) -> list[str]:
    cells = [row[at] for row in rows if at < len(row) and not isinstance(row[at], dict | list)]
    return [str(cell) for cell in cells if not is_blank(cell)]


def choices(name: str, columns: Columns, rows: Sequence[Sequence[Any]]) -> list[Answer]:
    """Return an answer for each column whose first `rows` suit the role, the likeliest first."""
    is_amount = name in ("quantity", "on_hand")
    spare = [at for each in ("name", "barcode", "note") for at in columns.cells.get(each, ())]
    ranked = []
    for at in (*columns.unused, *spare):
        heading, topic = columns.headings[at], topic_of(columns.headings[at])
        cells = [each for each in _cells(rows, at) if not DATE.match(each)]
        if is_amount:
            fits, unlikely = any(map(is_number, cells)), topic != ""
            likely = topic in ("count", "quantity")
        else:
            likely = matches(name, heading) or bool(_HINTS[name].search(heading_of(heading)))
            is_measure = topic in ("money", "quantity", "count") or places.mentions_stock(heading)
            if is_measure and None not in map(number_of, cells) and (topic or not likely):
                continue
            fits = any(
                name != "sku" or (flag_of(each) is None and direction_of(each) is None)
                for each in cells
            )
            unlikely = topic not in ("", "other", "kind")
            unlikely |= any(" " in each.strip() for each in cells)  # A name rather than a code
        if fits:
            ranked.append((not likely, topic == "money", at in spare, unlikely, at))
    empty = {columns.label(at): "" for at in columns.cells.get(name, ())}
    labels = [columns.label(at) for *_, at in sorted(ranked)]
    return [answer(f"use {label!r:.60}", columns=empty | {label: name}) for label in labels]


def missing_questions(
    line: int, columns: Columns, rows: Sequence[Sequence[Any]], locations: Sequence[str]
) -> list[Question]:
    """Ask for the required columns that the likeliest heading row lacks.

    `line` is 0 if the headings are the keys of JSON objects.
    """
    headings, wanted, missing = columns.headings, columns.wanted, columns.missing
    system = system_of(headings)
    if system is not None and system.subject != wanted.subject:
        kind = "set" if system.subject == "stock" else "orders"
        text = f"this file is {system.name}, which does not suit this kind of import"
        return [Question("kind", "", text, (answer(f"import it as {kind}", kind=kind),))]
    shown = f"{', '.join([repr(each) for each in headings if each.strip()]):.300}"
    if line and not columns.cells and (any(map(is_number, headings)) or len(headings) == 1):
        text = (
            f"line {line}: cannot find the required columns ({', '.join(missing)}) among the "
            f"headings {shown}; the file may have no headings"
        )
        listed = [*wanted.needed, *[""] * len(headings)][: len(headings)]
        way = answer(f"read the columns as {', '.join(filter(None, listed))}", columns=listed)
        fits = set(wanted.needed) - {wanted.amount} <= set(listed)
        return [Question("missing_column", missing[0], text, (way,) if fits else ())]
    has_levels = any(matches("on_hand", headings[at]) for at in columns.unused)
    lists = {at for row in rows for at, cell in enumerate(row) if isinstance(cell, dict | list)}
    nested = [headings[at] for at in columns.unused if at in lists]
    questions = []
    for name in missing:
        text = f"line {line}: cannot find the required column {name} among the headings {shown}"
        if not line:
            text = f"cannot find the required column {name} among the keys {shown}"
        answers = choices(name, columns, rows)
        if wanted.subject == "changes" and name == "quantity" and has_levels:
            answers.insert(0, answer("overwrite the stock with these quantities", kind="set"))
        if name == wanted.amount and "location" not in columns.cells and system is None:
            answers = _with_locations(answers, columns, rows, locations)
        if name == wanted.amount and set(columns.cells) == {"sku"} and line:
            codes = _cells(rows, columns.cells["sku"][0])
            if len(set(codes)) < len(codes):  # Without other columns, the lines are read as scans.
                others = {columns.label(at): "" for at in columns.unused}
                answers.append(answer("count each line as one unit", columns=others))
        if name == "reference" and "quantity" in columns.cells:
            text += "; every order needs a number"
            topics = {topic_of(headings[at]) for at in columns.unused}
            if not columns.cells.keys() & ORDER_DETAILS and not topics & {"reversal", "status"}:
                mapping = {columns.heading_for("quantity"): "subtract"}
                label = "subtract the quantities from the stock, without orders"
                answers.append(answer(label, kind="adjust", columns=mapping))
        if nested:
            text += (
                f"; the values nested in {nested[0]!r:.60} are not read, so write one object for "
                "each item and location"
            )
        elif not answers:
            text += "; add it to the file"
        questions.append(Question("missing_column", name, text, tuple(answers)))
    return questions


def _with_locations(
    answers: list[Answer], columns: Columns, rows: Sequence[Sequence[Any]], locations: Sequence[str]
) -> list[Answer]:
    """Add the answer that reads a column per location. It comes first if the headings say so."""
    titled = [at for at in columns.unused if columns.headings[at].strip()]
    numeric = [columns.label(at) for at in titled if None not in map(number_of, _cells(rows, at))]
    named = [label for label in numeric if places.possible_place(label)]
    if len(named) > 1 or any(map(places.mentions_place, named)):
        return [*places.per_location(named, columns.wanted.amount, locations), *answers]
    bare = [label for label in numeric if topic_of(label) in ("", "place") or label in locations]
    if len(bare) > 1 and "sku" in columns.cells:
        return [*answers, *places.per_location(bare, columns.wanted.amount, locations)]
    return answers
