"""Decide which columns could fill a role, and ask for a required one that is missing or empty."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

from attrs import frozen

from distinv._util.messages import Message, join_messages, term
from distinv.files.formats.cell_formats import is_blank, number_of
from distinv.files.questions import advise_adding, answer
from distinv.files.reading.layouts import places
from distinv.files.reading.layouts.columns import system_of
from distinv.files.reading.layouts.order_numbers import may_be_order_numbers
from distinv.files.reading.layouts.row_names import names_under
from distinv.files.reading.layouts.topics import mentions, names_price, topic_of
from distinv.files.reading.rows.columns import Columns
from distinv.files.reading.rows.known_headings import direction_of, matches, says_in_stock
from distinv.files.reading.rows.roles import ORDER_DETAILS
from distinv.files.reading.rows.systems import System
from distinv.files.role_names import role_name
from distinv.files.words import flag_of, heading_of, words_for
from distinv.model import Answer, Question

DATE = re.compile(r"(?:\d{4}([-./])\d\d?\1\d\d?|\d\d?([-./])\d\d?\2\d\d(?:\d\d)?)(?:$|[ T])")
_AMOUNT = re.compile(r"\W{0,4}\d[\d.,' \u00a0]*(?:\W{0,3}| ?[A-Z]{3})")
"""Matches a number of units or a sum of money, such as `2`, `-$1,200.00` or `9,50 EUR`."""
_QUANTITY_TOPICS = ("topic_quantity", "topic_counted", "topic_recounted")
_PRICES_AND_SCORES = words_for("topic_price", "topic_money", "topic_score")
_AMOUNTS = ("quantity", "on_hand")
_HINTS = {"sku": words_for("heading_part_sku"), "reference": words_for("heading_part_reference")}
AS_UNNUMBERED_SALES = answer(
    Message("subtract each line as a sale, without order numbers"), unnumbered_sales=True
)


def is_number(cell: Any) -> bool:
    """Return whether a cell starts with a number, as quantities and dates do."""
    return str(cell).lstrip(" '+-−(")[:1].isdigit()


def _cells(rows: Sequence[Sequence[Any]], position: int) -> list[str]:
    """Return the filled cells of a column, without the nested values of JSON."""
    cells = [row[position] for row in rows if position < len(row)]
    return [str(cell) for cell in cells if not isinstance(cell, dict | list) and not is_blank(cell)]


def _are_numbers(cells: Sequence[str]) -> bool:
    return all(number_of(cell) is not None for cell in cells)


# --- the columns on offer ---------------------------------------------------------------------


def choices(role: str, columns: Columns, rows: Sequence[Sequence[Any]]) -> list[Answer]:
    """Return an answer for each column whose first `rows` suit the role, the likeliest first."""
    spare: list[int] = []
    for optional_role in ("name", "barcode", "note"):  # The import can do without these.
        spare += columns.cells.get(optional_role, ())
    ranks = {}
    for position in (*columns.unused, *spare):
        cells = [cell for cell in _cells(rows, position) if not DATE.match(cell)]
        if cells and could_fill(role, Candidate(columns.headings[position], cells)):
            ranks[columns.label(position)] = _rank(role, columns.headings[position], cells)
    return [_use(label, role, columns) for label in sorted(ranks, key=lambda label: ranks[label])]


def _use(label: str, role: str, columns: Columns) -> Answer:
    # A column that has the role now is empty, and must give it up.
    released = {columns.label(position): "" for position in columns.cells.get(role, ())}
    return answer(Message("use {label!r:.60}", label=label), columns=released | {label: role})


@frozen
class Candidate:
    """The known facts about a column. Without `cells`, its values rule out no role."""

    heading: str
    cells: Sequence[str] = ()
    is_rival: bool = False
    """Whether another column already has the quantity."""
    is_far_from_quantity: bool = False


def could_fill(role: str, column: Candidate) -> bool:
    """Return whether an answer may propose a column for a role.

    The size of its numbers never decides alone, because a first count may be far from the books.
    """
    heading, cells = column.heading, column.cells
    if role.partition("@")[0] in _AMOUNTS:
        may_count = places.mentions_stock(heading) or mentions(heading, *_QUANTITY_TOPICS)
        is_money = names_price(heading) or mentions(heading, "topic_money")
        # A word for money may be a part of a name, as in `Menge VK` or `Stock Costa Mesa`.
        if is_money and (column.is_rival or not may_count):
            return False
        if mentions(heading, "topic_score") and (column.is_far_from_quantity or not may_count):
            return False
        return not cells or any(map(is_number, cells))
    if role not in ("sku", "reference") or not cells:
        return True
    if _are_numbers(cells) and topic_of(heading) in ("money", "quantity", "count"):
        return False
    if role == "sku" and words_for("heading_part_no_item").occurs_in(heading):
        return False
    if role == "sku":  # Values such as "yes" and "out" identify no item.
        return any(flag_of(cell) is None and direction_of(cell) is None for cell in cells)
    return may_be_order_numbers(heading, cells)


def _rank(role: str, heading: str, cells: Sequence[str]) -> int:
    """Put a heading that sounds like the role first, and one with another known meaning last."""
    topic = topic_of(heading)
    if role in _AMOUNTS:
        if topic == "money":
            return 3
        has_hint = topic in ("count", "quantity") or says_in_stock(heading)
    elif all(" " in cell.strip() for cell in cells):
        return 2  # These are names, since codes have no spaces.
    else:
        has_hint = matches(role, heading) or _HINTS[role].occurs_in(heading_of(heading))
    if has_hint and not words_for("heading_part_unrelated").occurs_in(heading):
        return 0
    return 2 if topic else 1


# --- the questions ----------------------------------------------------------------------------


def missing_questions(
    line: int, columns: Columns, rows: Sequence[Sequence[Any]], locations: Sequence[str]
) -> list[Question]:
    """Ask for the required columns that the likeliest heading row lacks.

    `line` is 0 if the headings are the keys of JSON objects. `rows` are the first rows of data.
    """
    headings = columns.headings
    system = system_of(headings)
    if system is not None and system.subject != columns.wanted.subject:
        return [_ask_for_other_kind(system)]
    if system is not None and "reference" in columns.missing and "reference" not in system.columns:
        # In a report of totals, a column such as `Orders` is a count, and must not be offered.
        text = _cannot_find("reference", line, columns)
        return [Question("missing_column", "reference", text, (AS_UNNUMBERED_SALES,))]
    looks_like_data = len(headings) == 1 or any(map(is_number, headings))
    if line and looks_like_data and not columns.cells:
        return [_ask_if_without_headings(line, columns)]
    roles = list(columns.missing)
    if "reference" in roles and "quantity" in roles and _has_only_sales(columns, rows):
        roles.remove("reference")  # Sales without order numbers are offered once they have units.
    return [_ask_for_role(role, line, columns, rows, locations) for role in roles]


def _ask_for_other_kind(system: System) -> Question:
    """Offer the kind of import that suits a known export. The columns are not at fault."""
    kind = "set" if system.subject == "stock" else "orders"
    text = Message(
        "this file is {system}, which does not suit this kind of import", system=term(system.name)
    )
    switch = answer(Message("import it as {kind}", kind=term(kind)), kind=kind)
    return Question("kind", "", text, (switch,))


def _ask_if_without_headings(line: int, columns: Columns) -> Question:
    """Offer to read the first columns as the required ones, if the file is wide enough."""
    wanted = columns.wanted
    text = Message(
        "line {line}: cannot find the required columns ({roles}) among the headings "
        "{headings:.300}; the file may have no headings",
        line=line,
        roles=join_messages(", ", map(role_name, columns.missing)),
        headings=_quoted_headings(columns),
    )
    width = len(columns.headings)
    left_over = set(wanted.needed[width:])
    if left_over - {wanted.amount}:  # Without a quantity, each line can still be a scan.
        return Question("missing_column", columns.missing[0], advise_adding(text))
    roles = list(wanted.needed[:width])
    ignored = [""] * (width - len(roles))
    label = Message("read the columns as {roles}", roles=join_messages(", ", map(role_name, roles)))
    in_order = answer(label, columns=roles + ignored)
    return Question("missing_column", columns.missing[0], text, (in_order,))


def _ask_for_role(
    role: str, line: int, columns: Columns, rows: Sequence[Sequence[Any]], locations: Sequence[str]
) -> Question:
    """Ask for one missing column. Offer the likely ones, and the ways to do without it."""
    text = _cannot_find(role, line, columns)
    answers = choices(role, columns, rows)
    if role == columns.wanted.amount:
        answers = [*_as_stock_list(columns), *answers]
        answers = _with_locations(answers, columns, rows, locations)
        if line:  # JSON is never read as scans.
            answers += _as_scans(columns, rows)
    if role == "sku" and (label := names_under(columns).heading):
        by_name = Message("identify the items by their names in {label!r:.60}", label=label)
        answers.append(answer(by_name, columns={label: "sku"}, missing_skus="name"))
    if role == "reference" and "quantity" in columns.cells:
        if _has_only_sales(columns, rows):
            answers.append(AS_UNNUMBERED_SALES)
        else:
            text = Message("{cause}; every order needs a number", cause=text)
    if nested_key := _nested_key(columns, rows):
        text = Message(
            "{cause}; the values nested in {key!r:.60} are not read, so write one object for each "
            "item and location",
            cause=text,
            key=nested_key,
        )
    elif not answers:
        text = advise_adding(text)
        if role in _AMOUNTS:
            answers = [_use(label, role, columns) for label in _whole_numbers(columns, rows)]
    return Question("missing_column", role, text, tuple(answers))


def _whole_numbers(columns: Columns, rows: Sequence[Sequence[Any]]) -> Iterator[str]:
    """Yield the columns whose heading may only sound like a price, as `Price Street` does."""
    for position in columns.unused:
        cells = _cells(rows, position)
        is_known = all(map(topic_of, _PRICES_AND_SCORES.others_in(columns.headings[position])))
        if cells and all(map(str.isdecimal, cells)) and not is_known:
            yield columns.label(position)


def _cannot_find(role: str, line: int, columns: Columns) -> Message:
    """Say that a column is missing. A `line` of 0 stands for JSON, which has keys instead."""
    if not line:
        return Message(
            "cannot find the required column {role} among the keys {keys:.300}",
            role=role_name(role),
            keys=_quoted_headings(columns),
        )
    return Message(
        "line {line}: cannot find the required column {role} among the headings {headings:.300}",
        line=line,
        role=role_name(role),
        headings=_quoted_headings(columns),
    )


def _quoted_headings(columns: Columns) -> str:
    return ", ".join([repr(heading) for heading in columns.headings if heading.strip()])


def _nested_key(columns: Columns, rows: Sequence[Sequence[Any]]) -> str:
    """Return the first unused JSON key whose list or object may hide the missing column, or ""."""
    for position in columns.unused:
        if any(isinstance(row[position], dict | list) for row in rows if position < len(row)):
            return columns.headings[position]
    return ""


def _as_stock_list(columns: Columns) -> list[Answer]:
    """Offer the kind `set` if a supposed list of changes has a column such as `On hand`.

    The user has probably chosen the wrong kind, and adding these levels would double the stock.
    """
    has_levels = any(matches("on_hand", name) for name in columns.rest.values())
    if columns.wanted.subject != "changes" or not has_levels:
        return []
    return [answer(Message("overwrite the stock with these quantities"), kind="set")]


def _as_scans(columns: Columns, rows: Sequence[Sequence[Any]]) -> list[Answer]:
    """Offer to count the lines if only the SKU is known, and it repeats as in a scanner's log."""
    if set(columns.cells) != {"sku"}:
        return []
    codes = _cells(rows, columns.cells["sku"][0])
    if len(set(codes)) == len(codes):
        return []
    # Without other columns, the lines are read as scans.
    ignored = {columns.label(position): "" for position in columns.unused}
    return [answer(Message("count each line as one unit"), columns=ignored)]


def _has_only_sales(columns: Columns, rows: Sequence[Sequence[Any]]) -> bool:
    """Return whether no column could say that a line was not sold, or was taken back later."""
    topics = set()
    for position in columns.unused:
        topic = topic_of(columns.headings[position])
        cells = [cell.strip() for cell in _cells(rows, position)]
        # An amount, such as `Refunds` in a report by item, gets its own question or doubt.
        if topic != "reversal" or not cells or not all(map(_AMOUNT.fullmatch, cells)):
            topics.add(topic)
    has_details = not columns.cells.keys().isdisjoint(ORDER_DETAILS)
    return not has_details and topics.isdisjoint(("reversal", "status"))


def _with_locations(
    answers: list[Answer], columns: Columns, rows: Sequence[Sequence[Any]], locations: Sequence[str]
) -> list[Answer]:
    """Add the answer that reads a column per location. It comes first if the headings say so."""
    if "location" in columns.cells or system_of(columns.headings):
        return answers  # The file tells its locations apart in another way.
    amount = columns.wanted.amount
    numeric = _numeric_labels(columns, rows)
    named = [label for label in numeric if places.possible_place(label)]  # Such as `Stock North`.
    if len(named) > 1 or any(map(places.mentions_place, named)):
        return [*places.per_location(named, amount, locations), *answers]
    # Bare headings such as `North` and `South` could also be sizes or months.
    bare = [label for label in numeric if topic_of(label) in ("", "place") or label in locations]
    bare = [label for label in bare if label in locations or could_fill(amount, Candidate(label))]
    if len(bare) > 1 and "sku" in columns.cells:
        return [*answers, *places.per_location(bare, amount, locations)]
    return answers


def _numeric_labels(columns: Columns, rows: Sequence[Sequence[Any]]) -> list[str]:
    """Return the unused columns that have a heading and nothing but numbers.

    In a file without a quantity column, each of these may hold the quantities of one location.
    """
    return [
        columns.label(position)
        for position in columns.unused
        if columns.headings[position].strip() and _are_numbers(_cells(rows, position))
    ]
