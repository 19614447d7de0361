"""Decide which of the ignored columns must stop an import that has no layout.

A column stops the import if it holds known words for a status, a direction or a location, or if
its heading names something that changes the result. Unknown words and numbers under an unknown
heading never do, because they differ from day to day. Such a column is merely unconfirmed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Any

from attrs import Factory, define, evolve

from distinv.files.questions import answer
from distinv.files.reading.cell_formats import folded, is_blank, is_total, number_of
from distinv.files.reading.columns import Columns, ignore
from distinv.files.reading.corrections import is_negative
from distinv.files.reading.table import RowReader, Table
from distinv.files.suggesting import places
from distinv.files.suggesting.columns import competition
from distinv.files.suggesting.headings import GROUPS, direction_of, matches
from distinv.files.suggesting.missing_columns import DATE
from distinv.files.suggesting.statuses import meaning_of, meaning_of_flag
from distinv.files.suggesting.topics import Topic, topic_of, words_in
from distinv.files.words import PACKS, PIECES, STOCKLESS, flag_of, heading_of
from distinv.model import MAIN, Question

CHUNK_ROWS = 1_000
"""Number of rows that are summarized together, which is much faster than one at a time."""
VALUES_MAX = 40
"""Number of different values above which a column holds free text or numbers."""

_DOUBT = "may say which lines add to the stock"
_UNDONE = ("cancelled", "returned", "refunded")
_NOT_SOLD = (*_UNDONE, "skip", "return", "refund")
_PACKS = {*map(heading_of, PACKS)} - {"pair", "pairs", "paar", "set"}  # These are stocked as one.
_NEGATION = re.compile(r"\b(no[nt]?|do ?n['’o]?t|nicht|keine?|ohne|sans|sin|niet)\b", re.I)
_PAYMENT = re.compile(r"pay|zahl|paie|pag[oa]|betaal", re.I)
_OUTSTANDING = re.compile(r"backorder|onorder|transit|ordered|bestel|expected|erwartet|await")
_ARRIVED = re.compile(r"receiv|deliver|ship|liefer|livr|accept|arriv", re.I)
_OTHER_STATUS = re.compile(rf"{_PAYMENT.pattern}|invoic|rechn|stock|produ|sync|dat[eu]", re.I)
_FOREIGN_CODE = re.compile(r"parent|supplier|vendor|manufact|old|alt|related|component|fnsku")


@define
class _Column:
    """A summary of one column, which does not depend on the order of the rows."""

    label: str
    topic: Topic
    columns: Columns
    signs: dict[str, set[int]] = Factory(dict)
    """The first values, each with the signs of the quantities beside it."""
    locations: set[str] = Factory(set)
    rows: int = 0
    differs: bool = False
    """Whether a number differs from the quantity beside it."""

    @property
    def words(self) -> list[str]:
        words = sorted([word for word in self.signs if not is_blank(word)])
        return words if len(self.signs) <= VALUES_MAX else []

    @property
    def numbers(self) -> list[float]:
        return [number for text in self.signs if (number := number_of(text)) is not None]

    def beside(self, role: str) -> str:
        """Return the heading of the column that has this role, or else ""."""
        return self.columns.heading_for(role)

    def is_decided(self, role: str) -> bool:
        """Return whether the user or the shop system chose the column for this role."""
        columns = self.columns
        return role in columns.mapped or (columns.system is not None and role in columns.cells)

    def ask(self, text: str, **ways: str) -> Question:
        """Return a question whose answers give the column one of the roles in `ways`, or none."""
        label, shown = self.label, [f"{word!r:.40}" for word in self.words]
        text += f" ({', '.join(shown[:4])}{', …' if shown[4:] else ''})" if shown else ""
        answers = [answer(way, columns={label: role}) for role, way in ways.items()]
        return Question("column", label, f"column {label!r:.60} {text}", (*answers, ignore(label)))


class Evidence:
    """Collects the evidence during one reading of a file."""

    def __init__(self, table: Table) -> None:
        self._table, self._kind, self._wanted = table, table.kind, table.wanted
        self._locations = {*table.locations} - {MAIN}
        self._waiting: dict[RowReader, list[tuple[Sequence[Any], dict[str, Any]]]] = {}
        self._columns: dict[str, _Column] = {}
        self._has_negatives = self._has_locations = False
        self._rows = 0

    def add(self, reader: RowReader, cells: Sequence[Any], values: dict[str, Any]) -> None:
        """Add a row: all of its `cells`, and the `values` that the import reads from them."""
        is_watched = reader.columns.unused or self._kind == "adjust" or self._table.is_json
        if is_watched and _has_effect(values):
            self._rows += 1
            rows = self._waiting.setdefault(reader, [])
            rows.append((cells, values))
            if len(rows) * len(self._waiting) >= CHUNK_ROWS:
                self._summarize()

    def _summarize(self) -> None:
        for reader, rows in self._waiting.items():
            amounts = [str(values.get(self._wanted.amount, "")) for _, values in rows]
            signs = {at: -1 if is_negative(at) else int(number_of(at) != 0) for at in {*amounts}}
            self._has_negatives |= -1 in signs.values()
            self._has_locations |= any("location" in values for _, values in rows)
            columns = reader.columns
            # A reason such as "sale" is a direction too.
            roles = {"reason", "note"} - columns.mapped if self._kind == "adjust" else ()
            for at in (*columns.unused, *[at for x in roles for at in columns.cells.get(x, ())]):
                label, heading = columns.label(at), reader.headings[at]
                topic = topic_of(heading) if at in columns.unused else "other"
                column = self._columns.setdefault(label, _Column(label, topic, columns))
                texts = [str(cells[at]) for cells, _ in rows]
                column.rows += len(rows)
                column.locations |= self._locations.intersection(texts)
                # A price in JSON has a decimal point in every country.
                if label in reader.layout.prices and not self._table.is_json:
                    self._table.number_format.note_prices([cells[at] for cells, _ in rows])
                if len(column.signs) > VALUES_MAX and (column.differs or not column.numbers):
                    continue
                for text, amount in dict.fromkeys(zip(texts, amounts, strict=True)):
                    if len(column.signs) <= VALUES_MAX:
                        column.signs.setdefault(text, set()).add(signs[amount])
                    column.differs |= number_of(text) not in (None, number_of(amount) or 0)
        self._waiting.clear()

    def questions(self) -> list[Question]:
        """Return a question for each column that must stop the import."""
        self._summarize()
        rules: list[Callable[[_Column], Question | None]] = [_code]
        if self._wanted.amount:
            own = {"stock": self._tracking, "changes": self._direction, "orders": _status}
            rules += [self._location, self._packs, self._quantity, own[self._wanted.subject]]
        others = [each for each in self._columns.values() if self._is_other_location(each)]
        questions = [self._other_locations(others)] if others else []
        for column in self._columns.values():
            system = column.columns.system
            is_ignored = system is not None and heading_of(column.label) in system.ignored
            is_filled = not all(map(is_blank, column.signs)) or "+" in column.label
            if is_filled and not is_ignored and column not in others:
                questions += [*filter(None, [rule(column) for rule in rules])][:1]
        return questions

    def status_words(self, label: str) -> list[str] | None:
        """Return the words of an ignored column that holds the status of each line, or None."""
        column = self._columns.get(label) or _Column(label, topic_of(label), self._table.columns)
        is_short = len(column.signs) <= VALUES_MAX
        is_own = _is_status(column) and not _OTHER_STATUS.search(label)
        return [*filter(None, map(str.strip, column.signs))] if is_own and is_short else None

    def _is_other_location(self, column: _Column) -> bool:
        """Return whether a heading stands for the stock at one of several locations."""
        columns, label, amount = column.columns, column.label, self._wanted.amount
        if not amount or columns.system or "location" in columns.cells or not column.numbers:
            return False
        if label in self._locations or places.existing_place(label, self._table.locations):
            return True
        is_named = places.mentions_place(label)
        if places.possible_place(label):
            used = "" if matches("quantity", column.beside(amount)) else column.beside(amount)
            return bool(is_named or columns.by_location or places.possible_place(used))
        is_whole = any(column.numbers) and all(map(float.is_integer, column.numbers))
        return is_named and is_whole and not column.topic and amount == "on_hand"

    def _other_locations(self, others: Sequence[_Column]) -> Question:
        amount, columns = self._wanted.amount, others[0].columns
        labels = [each.label for each in others]
        used = {columns.label(at): name for name, (at, *_) in columns.by_location.items()}
        read = [*filter(None, [others[0].beside(amount)])]
        answers = places.per_location([*read, *labels], amount, self._table.locations, used)
        answers.append(answer("ignore these columns", columns=dict.fromkeys(labels, "")))
        text = (
            f"besides {[*read, *used, amount][0]!r:.60}, these columns may hold the quantities of "
            f"a location: {', '.join(map(repr, labels)):.200}"
        )
        return Question("column", labels[0], text, tuple(answers))

    def _location(self, column: _Column) -> Question | None:
        columns, label, words = column.columns, column.label, column.words
        is_placed = columns.by_location or (self._has_locations and column.is_decided("location"))
        if is_placed or label == column.beside("note"):
            return None
        existing, used = {*map(folded, self._locations)}, column.beside("location")
        known = [word for word in words if folded(word) in existing]
        if column.topic in ("other", "money") and known != words:
            known = []  # A category may have the name of a location, so the spelling must agree.
        known = [] if columns.system and column.topic == "other" else [*known, *column.locations]
        if column.topic != "place":  # Any number could equal the name of a numbered location.
            known = [word for word in known if number_of(word) is None]
        if not known and not column.topic and not self._has_locations:
            known = places.naming_places(words, self._locations)
        is_named = column.topic == "place" or (places.ends_in_place(label) and not columns.system)
        is_named &= not any("://" in word or "www." in word for word in column.signs)
        if not known and not (is_named and self._could_be_locations(column)):
            return None
        if used:
            return competition("location", [label, used])
        text = "may contain locations"
        if known:
            text = f"contains location names, such as {min(known)!r:.60}"
        return column.ask(text, location="read it as the location")

    def _could_be_locations(self, column: _Column) -> bool:
        words = {*map(folded, column.words)}
        if words == {MAIN} or (words - {"1"} and None not in map(flag_of, words)):
            return False
        if self._has_locations:  # An id or a code beside the name is no second opinion.
            return matches("location", column.label)
        if self._locations or self._kind == "orders":  # Nothing can be sold at a new location.
            return bool(self._locations)
        if len(words) != 1:  # In a delivery, very many values are bins.
            return bool(words) or self._wanted.subject == "stock"
        # A single name may be one of several branches, each with a file of its own.
        is_only = column.columns.system or self._kind == "count" or column.numbers
        return not is_only and not places.means_main(column.words[0])

    def _packs(self, column: _Column) -> Question | None:
        if self._wanted.subject == "stock" or column.beside("pack_size"):
            return None
        if column.topic == "pack" and any(number > 1 for number in column.numbers):
            return column.ask("may be a pack size", pack_size="multiply the quantity by it")
        packs = {word for word in column.words if _PACKS & {*words_in(word)}}
        rest = {word.casefold().strip(" .") for word in {*column.words} - packs}
        is_unit = column.topic == "pack" or heading_of(column.label).endswith((*GROUPS["unit"][0],))
        is_sized = rest and rest <= PIECES and re.search(r"\d|doz|dutz", " ".join(packs), re.I)
        if packs and (is_unit or is_sized) and not column.beside("unit"):
            return column.ask("may say that the quantities are packs", unit="read it as the unit")
        return None

    def _quantity(self, column: _Column) -> Question | None:
        label, amount, subject = column.label, self._wanted.amount, self._wanted.subject
        used, numbers, name = column.beside(amount), column.numbers, heading_of(label)
        ways = {"subtract": "subtract it from the quantity"} if subject == "changes" else {}
        if subject == "orders":
            if meaning_of_flag(label) and {*numbers} <= {0, 1}:
                ways["status"] = "read 1 as yes"
            ways["returned_quantity"] = "read it as the units that came back"
            ways["cancelled_quantity"] = "read it as the units that were cancelled"
        may_be_ordered = self._kind == "receive" and not _ARRIVED.search(used)
        if column.topic == "reversal" or (column.topic, subject) == ("outflow", "changes"):
            is_evident = bool(ways) and any(numbers) and all(map(float.is_integer, numbers))
        elif amount in column.columns.mapped or topic_of(used) == "count":
            return None
        elif may_be_ordered and "backorder" in name:
            is_evident = any(numbers)
        elif column.topic == "count":  # Negative changes are the differences that a count found.
            is_count = subject == "changes" and "stock" not in name and not self._has_negatives
            is_evident = column.differs and (subject == "stock" or is_count)
        else:
            is_quantity = matches(amount, label) or matches("quantity", label)
            is_quantity |= may_be_ordered and column.topic == "quantity" and "accept" in name
            is_evident = is_quantity and column.differs and not column.columns.system
        if not used or not is_evident:
            return None
        ways = {role: way for role, way in ways.items() if not column.beside(role)}
        question = column.ask(f"may be a second quantity beside {used!r:.60}", **ways)
        instead = answer("read it as the quantity", columns={used: "", label: amount})
        return evolve(question, answers=(instead, *question.answers))

    def _tracking(self, column: _Column) -> Question | None:
        # A system writes 0 for an item whose stock it does not track. JSON omits empty cells.
        zeros = [word for word, signs in column.signs.items() if signs == {0}]
        is_evident = not column.columns.system and any(
            heading_of(word) in STOCKLESS
            or (_NEGATION.match(word) and topic_of(word) == "tracking")
            for word in {*zeros} & {*column.words}
        )
        if column.topic == "tracking" and column.words:
            is_evident = bool(zeros) or False in map(flag_of, column.words)
            is_evident |= column.rows < self._rows
        if not is_evident or column.beside("tracked") or column.beside("untracked"):
            return None
        ways = {"tracked": "skip the lines with a no", "untracked": "skip the lines with a yes"}
        return column.ask("may mark items whose stock is not tracked", **ways)

    def _direction(self, column: _Column) -> Question | None:
        words, topic, label = column.words, column.topic, column.label
        is_unsigned = self._kind == "adjust" and not self._has_negatives
        own = [role for role in ("reason", "note") if label == column.beside(role)]
        # A dash, -1 or a code such as "AUS" is a direction only beside its opposite.
        is_paired = "+" in label or {*map(direction_of, column.signs)} == {"in", "out"}
        is_paired &= is_unsigned or not column.numbers
        is_evident = any(
            direction_of(word) == "out" and -1 not in signs
            for word, signs in column.signs.items()
            if is_paired or word[3:] or (word.isalpha() and (is_unsigned or topic == "kind"))
        )
        if used := column.beside("direction"):
            is_evident &= topic not in ("other", "money") and topic_of(used) == "status"
            if _is_status(column) and not _OTHER_STATUS.search(label):
                is_evident = any(meaning_of(word) in ("skip", "cancelled") for word in words)
                is_evident |= self._kind == "receive" and _has_not_arrived(column)
                is_evident |= topic_of(used) == "status" and any(map(_is_reversal, words))
            return column.ask(_DOUBT, status="read it as a status") if is_evident else None
        is_received = self._kind == "receive" and _ARRIVED.search(column.beside("quantity"))
        if topic in ("other", "money"):
            is_evident &= own == ["reason"] or is_unsigned or is_paired
            is_evident |= is_unsigned and not own and any(map(_is_reversal, words))
        elif topic == "reversal":
            is_evident |= not column.numbers and {*map(flag_of, words)} != {False}
        else:
            is_evident |= any(meaning_of(word) in ("skip", "cancelled") for word in words)
            unknown = [at for at in words if direction_of(at) != "in" and meaning_of(at) != "sold"]
            if topic in ("kind", "status") and unknown and not self._has_negatives:
                is_evident |= any(map(_is_reversal, words))
                is_evident |= _is_status(column) and len(column.signs) > 1 and not is_received
                is_evident |= is_unsigned and topic == "kind" and len(column.numbers) != 1
        if self._kind == "receive" and not is_received:
            is_evident |= _has_not_arrived(column)
        ways = {role: f"read it as the {role}" for role in ("direction", *own)}
        return column.ask(_DOUBT, **ways) if is_evident else None


def _code(column: _Column) -> Question | None:
    """Ask about a heading that mentions a SKU, if the SKUs come from a vaguer heading."""
    name, used = heading_of(column.label), column.beside("sku")
    if "sku" not in name or _FOREIGN_CODE.search(name) or column.is_decided("sku"):
        return None
    is_code = column.topic in ("", "other") and not matches("sku", used, 1)
    return competition("sku", [column.label, used]) if is_code else None


def _status(column: _Column) -> Question | None:
    words, label, is_system = column.words, column.label, bool(column.columns.system)
    meanings, flags = {*map(meaning_of, words)}, {*map(flag_of, words)}
    ways = {"status": "read it as a status"}
    if column.topic == "reversal":
        ways["cancelled"] = "skip the orders that it marks"
        is_evident = not column.numbers and flags != {False}
    elif None not in flags:
        meaning = None if is_system else meaning_of_flag(label)
        is_evident = False in flags if meaning == "sold" else meaning in _NOT_SOLD and True in flags
    elif column.topic in ("other", "money", "outflow") and not topic_of(label, "status"):
        # Words such as "credit" and "offer" are statuses only among other statuses.
        is_evident = not meanings.isdisjoint(_UNDONE if None in meanings else _NOT_SOLD)
        if _PAYMENT.search(label):
            is_evident = not meanings.isdisjoint((*_UNDONE, "skip"))
        is_evident |= "sold" in meanings and any(map(_is_reversal, words))
        is_evident &= not is_system
    else:
        is_evident = not meanings.isdisjoint(_NOT_SOLD) or any(map(_is_reversal, words))
        if None in meanings:
            is_evident |= _is_status(column) and not any(map(DATE.match, words))
        elif column.topic != "other":
            is_evident |= any(map(_is_open, words)) and not column.beside("status")
    return column.ask("may say which lines were sold", **ways) if is_evident else None


def _is_status(column: _Column) -> bool:
    """Return whether a column holds statuses. A state may be part of an address."""
    is_known = any(len(word) > 2 and meaning_of(word) for word in column.words)
    return column.topic == "status" and (is_known or not heading_of(column.label).endswith("state"))


def _is_open(word: str) -> bool:
    return meaning_of(word) == "open" and heading_of(word) not in ("new", "neu")


def _is_reversal(word: str) -> bool:
    return topic_of(word) == "reversal" and len(word.split()) < 4 and not _NEGATION.match(word)


def _has_not_arrived(column: _Column) -> bool:
    label = column.label
    if meaning_of_flag(label) == "sold" or direction_of(label) == "in":
        is_arrival = _ARRIVED.search(label) or direction_of(label)
        return bool(is_arrival) and not column.numbers and False in map(flag_of, column.words)
    return bool(topic_of(label, "status")) and any(
        _OUTSTANDING.search(heading_of(word))
        or (_NEGATION.search(word) and (matches("status", label) or _ARRIVED.search(word)))
        or (_is_open(word) and not _PAYMENT.search(label))
        for word in column.words
    )


def _has_effect(values: dict[str, Any]) -> bool:
    """Return whether a row may change the stock. The other rows are no evidence."""
    if "sku" not in values:  # A line with only a reference may hold the status of an order.
        return "reference" in values and "quantity" not in values
    for cell in values["cancelled"].values() if "cancelled" in values else ():
        if flag_of(cell) is not False and not is_blank(cell):
            return False
    for cell in values["status"].values() if "status" in values else ():
        if meaning_of(str(cell)) in ("cancelled", "skip"):
            return False
    return not is_total(str(values["sku"]))
