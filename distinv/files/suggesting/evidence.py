"""Decide whether the columns that an import does not read could change its result.

`Evidence` watches the rows as they are read, and then asks about each column whose contents look
like a location, a second quantity, a direction, a status or a flag. The rules rely on the shape of
the values, so that they also hold for unknown words. The topic of a heading (see `topics`) makes a
rule stricter or more lenient.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any

from attrs import define, evolve

from distinv.files.questions import answer
from distinv.files.reading.cell_formats import folded, is_blank, is_total, number_of
from distinv.files.reading.columns import Columns, Wanted, heading_of, ignore, label_of
from distinv.files.reading.corrections import flag_of, is_negative
from distinv.files.reading.words import STOCKLESS
from distinv.files.suggesting.columns import competition
from distinv.files.suggesting.contents import Chunk, Contents
from distinv.files.suggesting.headings import LOTS, direction_of, matches
from distinv.files.suggesting.places import (
    ends_in_place,
    existing_place,
    means_main,
    mentions_place,
    mentions_stock,
    per_location,
    possible_place,
    resembles,
)
from distinv.files.suggesting.statuses import meaning_of, meaning_of_flag
from distinv.files.suggesting.topics import Topic, names_variant, topic_of
from distinv.model import MAIN, Question

CHUNK_ROWS = 1_000
"""Number of rows that are summarized together, which is much faster than one at a time."""
CATEGORIES_MAX = 12
"""Maximum number of distinct values in a column of statuses or directions with unknown words."""
COMPARED_MAX = 16
"""Maximum number of columns for which a value is kept for each level."""
FEW_ROWS = 20
"""Number of rows up to which numbers near the quantities are evidence without any exact match."""

_NOT_SOLD = ("skip", "cancelled", "returned", "refunded", "return", "refund")
_TEXTS = ("reason", "note")
_CERTAIN = ("sold", "cancelled", "returned", "refunded")
_DATE_OR_ID = re.compile(r"\d{1,4}[-./]\d\d?[-./]\d|\S*\d{5}")
_NO_WORD = re.compile(r"[\d@]|://|www\.")
_CODE = re.compile(r"[^\W\d_]{1,12}[-_ ]?\d{0,3}")
_NEGATION = re.compile(r"(no[nt]?|do ?n['’o]?t|nicht|keine?|ohne|sans|sin|niet)\b")
_PAYMENT = re.compile(r"pay|zahl|paie|pag[oa]|betaal")
_ADDRESS = re.compile(r"city|zip|postal|postcode")
_BARE_CODE = re.compile(r"(reason|grund|motif)?(code|kod|codigo|codice|key|schlussel)")
_OUTSTANDING = re.compile(r"backorder|onorder|transit")
_ARRIVED = re.compile(r"receiv|deliver|ship|liefer|livr")
_LATER = re.compile(r"after|nachher")
_FOREIGN_CODE = re.compile(r"parent|supplier|vendor|manufact|old|alt|related|component|fnsku")


@define
class _Layout:
    """The columns of the rows that have one set of headings, and the rows not yet summarized."""

    headings: Sequence[str]
    columns: Columns
    cells: list[Sequence[Any]]
    values: list[dict[str, Any]]


class Evidence:
    """Collects the evidence during one reading of a file."""

    def __init__(
        self,
        kind: str,
        wanted: Wanted,
        locations: Sequence[str],
        note_prices: Callable[[str, Sequence[str]], None],
    ) -> None:
        """`note_prices` is called with the heading and the cells of each column of prices."""
        self._kind = kind
        self._wanted = wanted
        self._locations = {folded(name): name for name in locations if name != MAIN}
        self._spellings = frozenset(self._locations.values())
        self._note_prices = note_prices
        self._waiting: dict[int, _Layout] = {}
        self._contents: dict[str, tuple[Contents, _Layout]] = {}
        self._places: list[str] = []
        """Headings of the columns that would be the stock of a location if they held numbers."""
        self.unwatched = 0
        """Number of rows without an unused column. In JSON, they count as blank cells."""
        self._rows = 0
        self._compared = 0
        self._has_negatives = False
        self._has_locations = False

    def add(
        self,
        headings: Sequence[str],
        columns: Columns,
        cells: Sequence[Any],
        values: dict[str, Any],
    ) -> None:
        """Add a row: all of its `cells`, and the `values` that the import reads from them."""
        layout = self._waiting.get(id(columns))
        if layout is None:
            layout = self._waiting[id(columns)] = _Layout(headings, columns, [], [])
        layout.cells.append(cells)
        layout.values.append(values)
        if len(layout.cells) * len(self._waiting) >= CHUNK_ROWS:
            self._summarize()

    def _summarize(self) -> None:
        for layout in self._waiting.values():
            kept = [at for at, values in enumerate(layout.values) if _has_effect(values)]
            rows, values = [layout.cells[at] for at in kept], [layout.values[at] for at in kept]
            layout.cells, layout.values = [], []
            quantities = _texts([each.get(self._wanted.amount, "") for each in values])
            levels = lots = [f"{each.get('sku')}\0{each.get('location', '')}" for each in values]
            for at, heading in enumerate(
                layout.headings if self._wanted.subject == "stock" else ()
            ):
                if heading_of(heading) in LOTS:
                    lots = [f"{lot}\0{row[at]}" for lot, row in zip(lots, rows, strict=True)]
            chunk = Chunk(levels, lots, quantities, any(map(is_negative, set(quantities))))
            self._rows += len(rows)
            self._has_negatives |= chunk.has_negatives
            self._has_locations |= any("location" in each for each in values)
            # A row may have surplus empty cells.
            transposed = [*zip(*rows, strict=False)]
            for at in watched(self._kind, layout.columns) if rows else ():
                contents = self._contents_of(layout, at)
                contents.add(_texts(transposed[at]), chunk, self._spellings)
                if contents.topic == "money":
                    self._note_prices(contents.label, transposed[at])
        self._waiting.clear()

    def _contents_of(self, layout: _Layout, at: int) -> Contents:
        label = label_of(layout.headings, at)
        if label not in self._contents:
            heading, system = layout.headings[at], layout.columns.system
            topic: Topic = topic_of(heading)
            if at not in layout.columns.unused or (
                heading_of(heading).endswith("state")
                and any(_ADDRESS.search(heading_of(each)) for each in layout.headings)
            ):
                topic = "other"
            if topic == "tracking" and self._wanted.subject != "stock":
                topic = "other"  # This is a tracking number or a manager.
            is_unused = at in layout.columns.unused
            if is_unused and self._kind == "adjust" and _BARE_CODE.fullmatch(heading_of(heading)):
                topic = ""
            if is_unused and self._wanted.subject == "stock" and _LATER.search(heading_of(heading)):
                topic = "count" if topic == "other" and mentions_stock(heading) else topic
            if (
                self._kind == "receive"
                and topic == "other"
                and _OUTSTANDING.search(heading_of(heading))
                and not _ARRIVED.search(heading_of(_label(layout, "quantity")))
            ):
                topic = ""  # The quantity may include units that have not come yet.
            if is_unused and self._may_be_place(heading, layout):
                self._places.append(label)
                topic = topic if topic == "place" else ""
            compares = not system and (
                names_variant(heading) or (topic in ("", "kind") and self._compared < COMPARED_MAX)
            )
            self._compared += compares
            self._contents[label] = Contents(label, topic, {} if compares else None), layout
        return self._contents[label][0]

    def _may_be_place(self, heading: str, layout: _Layout) -> bool:
        """Return whether a heading could stand for the stock at one of several locations."""
        columns, amount = layout.columns, self._wanted.amount
        if not amount or columns.system or "location" in columns.cells or not heading.strip():
            return False
        if heading in self._spellings or existing_place(heading, [*self._spellings, MAIN]):
            return True
        used = [layout.headings[at] for at, *_ in columns.by_location.values()]
        used = used or [_label(layout, amount)]
        if possible_place(heading):
            is_named = mentions_place(heading) or any(map(possible_place, used))
            return is_named or bool(columns.by_location)
        if self._wanted.subject == "stock" and mentions_place(heading) and not topic_of(heading):
            return True
        # The heading of the quantity may itself be the name of a location.
        return self._wanted.subject == "stock" and all(
            topic_of(each) in ("", "place")
            and not mentions_stock(each)
            and not matches("quantity", each)
            for each in (heading, *used)
        )

    def questions(self) -> list[Question]:
        """Return a question for each column that could change the result."""
        self._summarize()
        self._rows += self.unwatched
        rules = [self._code]
        if self._wanted.amount:
            own = {"stock": self._tracking, "changes": self._direction, "orders": self._status}
            rules += [self._variant, self._location, self._quantity, own[self._wanted.subject]]
        questions = []
        places = [label for label in self._places if _are_quantities(self._contents[label][0])]
        if any(
            self._contents[label][0].numbers.nonzero
            or mentions_stock(label)
            or label in self._spellings
            for label in places
        ):
            questions.append(self._other_locations(places))
        for contents, layout in self._contents.values():
            system = layout.columns.system
            is_ignored = system is not None and heading_of(contents.label) in system.ignored
            is_filled = contents.values is None or _words(contents) or "+" in contents.label
            if is_filled and not is_ignored and contents.label not in places:
                found = [*filter(None, [rule(contents, layout) for rule in rules])][:1]
                questions += [self._with_other_readings(each, contents, layout) for each in found]
        return questions

    def _with_other_readings(
        self, question: Question, contents: Contents, layout: _Layout
    ) -> Question:
        """Offer to read a column of unknown words as the location, or as a part of the SKU."""
        if question.kind != "column":
            return question
        label, (*answers, last) = contents.label, question.answers
        is_unknown = not contents.topic and not contents.numbers.rows
        location = answer("read it as the location", columns={label: "location"})
        is_placed = self._has_locations or layout.columns.by_location or location in answers
        is_understood = any(
            flag_of(word) is not None or meaning_of(word) or direction_of(word)
            for word in _words(contents)
        )
        if is_unknown and not is_placed and not is_understood:
            answers.append(location)
        if contents.varies and (is_unknown or names_variant(label)):
            way = "append it to the SKU after a hyphen"
            answers.append(answer(way, columns={label: "variant"}))
        return evolve(question, answers=(*answers, last))

    # --- rules ----------------------------------------------------------------------------------

    def _code(self, contents: Contents, layout: _Layout) -> Question | None:
        """Ask about a heading that mentions a SKU, if the SKUs come from a vaguer heading."""
        name, used = heading_of(contents.label), _label(layout, "sku")
        if "sku" not in name or _FOREIGN_CODE.search(name) or _is_decided(layout, "sku"):
            return None
        is_code = contents.topic in ("", "other") and not matches("sku", used, 1)
        return competition("sku", [contents.label, used]) if is_code else None

    def _other_locations(self, labels: Sequence[str]) -> Question:
        """Ask about the columns that may each hold the quantities of another location."""
        amount, layout = self._wanted.amount, self._contents[labels[0]][1]
        used = {
            label_of(layout.headings, at): name
            for name, (at, *_) in layout.columns.by_location.items()
        }
        read = [*filter(None, [_label(layout, amount)])]
        answers = per_location([*read, *labels], amount, [*self._spellings, MAIN], used)
        answers.append(answer("ignore these columns", columns=dict.fromkeys(labels, "")))
        text = (
            f"besides {[*read, *used, amount][0]!r:.60}, these columns may hold the quantities of "
            f"a location: {', '.join(map(repr, labels)):.200}"
        )
        return Question("column", labels[0], text, tuple(answers))

    def _variant(self, contents: Contents, layout: _Layout) -> Question | None:
        """Ask about a size or a colour that differs between lines with the same SKU."""
        if not contents.varies or not names_variant(contents.label):
            return None
        return _ask(
            contents, f"tells apart lines with the same SKU{_examples(_words(contents))}", {}
        )

    def _location(self, contents: Contents, layout: _Layout) -> Question | None:
        columns, label, words = layout.columns, contents.label, _words(contents)
        used = _label(layout, "location")
        if columns.by_location or (self._has_locations and _is_decided(layout, "location")):
            return None
        known = [word for word in words if folded(word) in self._locations]
        if contents.topic in ("other", "money") or contents.values is None:
            # A category may have the name of a location, so most spellings are no evidence.
            known = sorted(contents.locations) or (known if known == words else [])
            known = [] if columns.system else known
        if label == _label(layout, "note"):
            return None
        if contents.topic != "place":  # Any number could equal the name of a numbered location.
            known = [word for word in known if number_of(word) is None]
        if not known and contents.topic in ("", "place") and not self._has_locations:
            known = self._similar_to_locations(words)
        are_codes = all(map(_CODE.fullmatch, words))
        is_named = contents.topic == "place" or (
            ends_in_place(label)
            and bool(words)
            and (are_codes or _are_words(words))
            and not columns.system
        )
        if known:
            text = f"contains location names, such as {known[0]!r:.60}"
        elif (is_named and self._could_be_locations(contents, layout)) or (
            not contents.topic and not used and 2 * sum(map(mentions_place, words)) > len(words)
        ):
            text = f"may contain locations{_examples(words)}"
        elif self._wanted.subject == "stock" and contents.varies and not self._has_locations:
            # A count adds up its lines, and codes such as "A1" are usually its shelves.
            if not _are_words(words) and not (are_codes and self._kind == "set"):
                return None
            text = f"tells apart lines with the same SKU{_examples(words)}"
        else:
            return None
        if used:
            return competition("location", [label, used], f": {label!r:.60} {text}")
        return _ask(contents, text, {"location": "read it as the location"})

    def _similar_to_locations(self, words: Sequence[str]) -> list[str]:
        """Return the values that resemble existing locations, if they are more than chance."""
        if MAIN in words and len(words) > 1:
            return [MAIN]
        similar = [word for word in words if any(resembles(word, at) for at in self._spellings)]
        return similar if 2 * len(similar) > len(words) else []

    def _could_be_locations(self, contents: Contents, layout: _Layout) -> bool:
        words = {folded(word) for word in _words(contents)}
        if words == {MAIN} or (_are_flags([*words]) and words != {"1"}):
            return False
        if self._has_locations:  # An id or a code beside the name is no second opinion.
            return matches("location", contents.label)
        if self._locations:
            return True
        if self._kind == "orders":  # Only the stock at the one location can be sold.
            return False
        if len(words) != 1:  # In a delivery, very many values are bins.
            return bool(words) or self._wanted.subject == "stock"
        # A single name may be one of several branches, each with a file of its own.
        (name, *_) = _words(contents)
        is_only = layout.columns.system or self._kind == "count" or name.strip().isdigit()
        return not is_only and not means_main(name)

    def _quantity(self, contents: Contents, layout: _Layout) -> Question | None:
        numbers, topic, subject = contents.numbers, contents.topic, self._wanted.subject
        amount, label = self._wanted.amount, contents.label
        used = _label(layout, amount)
        if not used or topic == "place" or not numbers.rows or 2 * numbers.rows < contents.filled:
            return None
        if subject == "changes" and set(map(number_of, _words(contents))) == {1, -1}:
            return None  # These are directions.
        text = f"may be a second quantity beside {used!r:.60}"
        deductions = {
            "stock": {},
            "changes": {"subtract": "subtract it from the quantity"},
            "orders": {
                "returned_quantity": "read it as the units that came back",
                "cancelled_quantity": "read it as the units that were cancelled",
            },
        }[subject]
        ways = {name: way for name, way in deductions.items() if name not in layout.columns.cells}
        if topic == "pack":
            is_evident = subject != "stock" and numbers.above_one > 0
            multiply = {"pack_size": "multiply the quantity by it"}
            return _ask(contents, "may be a pack size", multiply) if is_evident else None
        is_part = not numbers.fractional and not numbers.larger and numbers.nonzero > 0
        if topic == "reversal":
            is_evident = bool(deductions) and numbers.nonzero > 0 and not numbers.fractional
            if subject == "orders" and not numbers.above_one and meaning_of_flag(label):
                ways = {"status": "read 1 as yes"} | ways
        elif topic == "outflow":
            is_evident = subject == "changes" and numbers.nonzero > 0
        elif amount in layout.columns.mapped or not numbers.different or topic_of(used) == "count":
            return None
        elif (topic, subject) == ("count", "changes") and self._has_negatives:
            return None  # These are the differences that a count found.
        elif topic == "count" or matches(amount, label) or matches("quantity", label):
            is_evident = topic == "count" or not layout.columns.system
            is_evident &= subject == "stock" or "stock" not in heading_of(label)
        elif numbers.fractional or label.startswith("column "):
            return None
        elif not topic and subject == "changes" and numbers.alone == numbers.nonzero > 0:
            is_evident = True
        elif not topic and not numbers.above_one:
            # Other rules read a column of 0 and 1 as a flag, except in a list of changes.
            is_evident = subject == "changes" and (self._rows == 1 or self._is_mixed(contents))
            is_evident &= is_part
        else:
            compared = numbers.equal + numbers.different
            is_evident = (
                2 * (numbers.equal + numbers.close) > compared
                and (compared <= FEW_ROWS or 3 * numbers.equal >= compared)
            ) or (bool(deductions) and not layout.columns.system and (is_part or topic != ""))
        if not is_evident:
            return None
        instead = answer("read it as the quantity", columns={used: "", label: amount})
        others = _ask(contents, text, ways)
        return Question("column", label, others.text, (instead, *others.answers))

    def _tracking(self, contents: Contents, layout: _Layout) -> Question | None:
        words, columns = _words(contents), layout.columns
        if contents.values is None or "tracked" in columns.cells or "untracked" in columns.cells:
            return None
        ways = {
            "tracked": "skip the lines with a no",
            "untracked": "skip the lines with a yes",
        }
        # A system writes 0 for an item whose stock it does not track.
        zeros = [word for word in words if word not in contents.with_stock]
        has_blanks = contents.values.total() < self._rows
        if contents.topic == "tracking":
            is_evident = bool(zeros) or has_blanks or False in map(flag_of, words)
        else:
            is_unknown = contents.topic == "" and not columns.system and not columns.by_location
            is_evident = is_unknown and _are_flags(words) and len(zeros) == 1 < len(words)
            is_evident |= not columns.system and any(map(_means_untracked, zeros))
        text = f"may mark items whose stock is not tracked{_examples(words)}"
        return _ask(contents, text, ways) if is_evident else None

    def _direction(self, contents: Contents, layout: _Layout) -> Question | None:
        words, topic = _words(contents), contents.topic
        if "direction" in layout.columns.cells or contents.values is None:
            return None
        signs = {word.strip() for word in contents.values}
        outward = [
            word
            for word in contents.values
            if direction_of(word) == "out" and word not in contents.with_negative
            and (word in words or "+" in signs or "+" in contents.label)
        ]  # fmt: skip
        skipped = [word for word in words if meaning_of(word) in ("skip", "cancelled")]
        own = next((name for name in _TEXTS if contents.label == _label(layout, name)), "")
        if topic in ("other", "money"):
            is_evident = bool(outward) and (
                own == "reason"
                or (self._kind == "adjust" and not self._has_negatives)
                or (len(signs) > 1 and all(map(direction_of, words)))
            )
            if self._kind == "adjust" and not self._has_negatives and self._is_mixed(contents):
                # Another program's movements all have the same sign, but several reasons.
                is_foreign = (contents.label, _label(layout, "quantity")) != ("reason", "quantity")
                is_evident |= own == "reason" and is_foreign
                is_evident |= not own and any(topic_of(word) == "reversal" for word in words)
        elif outward or skipped:
            is_evident = True
        elif topic == "reversal":
            is_evident = not contents.numbers.rows and any(flag_of(w) is not False for w in words)
        elif self._has_negatives or all(direction_of(word) == "in" for word in words):
            return None
        elif topic in ("kind", "status", "outflow"):
            is_evident = self._is_mixed(contents) or (self._kind, topic) == ("adjust", "kind")
            is_evident |= any(topic_of(word) == "reversal" for word in words)
            is_evident &= not contents.numbers.rows and len(words) <= CATEGORIES_MAX
        else:
            is_evident = self._is_category(contents) and (
                self._kind == "adjust" or contents.varies or len(words) == 2
            )
        if not is_evident:
            return None
        text = f"may say which lines add to the stock{_examples(contents.values)}"
        ways = {"direction": "read it as the direction"}
        return _ask(contents, text, ways, keep=own)

    def _status(self, contents: Contents, layout: _Layout) -> Question | None:
        words, topic, columns = _words(contents), contents.topic, layout.columns
        meanings = {meaning_of(word) for word in words}
        ways = {"status": "read it as a status"}
        if _are_flags(words) or topic == "reversal":
            ways["cancelled"] = "skip the orders that it marks"
        if topic in ("other", "money", "outflow"):
            # Words such as "credit" and "offer" are statuses only among other statuses.
            is_evident = not meanings.isdisjoint(_NOT_SOLD if None not in meanings else _CERTAIN)
            is_evident |= "skip" in meanings and bool(_PAYMENT.search(heading_of(contents.label)))
            is_evident &= not columns.system
        elif topic == "reversal":
            is_evident = not contents.numbers.rows and {*map(flag_of, words)} != {False}
        elif all(map(_DATE_OR_ID.match, words)):  # This includes a column with too many values.
            return None
        elif _are_flags(words):
            # "Paid" is harmless if it is always yes, and any other flag if it is always no.
            harmless = meaning_of_flag(contents.label) == "sold"
            is_evident = not columns.system and (
                (not harmless) in map(flag_of, words) or (harmless and self._is_mixed(contents))
            )
            is_evident &= self._is_mixed(contents) or not contents.numbers.rows
        elif None not in meanings:
            is_open = "open" in meanings and "status" not in columns.cells
            is_evident = is_open or not meanings.isdisjoint(_NOT_SOLD)
        elif topic == "status" or any(
            meaning_of(word) in _NOT_SOLD or topic_of(word) == "reversal" for word in words
        ):
            is_evident = True
        elif topic == "kind":
            is_evident = self._is_mixed(contents) and not self._describes_items(contents)
        else:
            is_evident = not columns.system and self._is_category(contents)
        text = f"may say which lines were sold{_examples(words)}"
        return _ask(contents, text, ways) if is_evident else None

    # --- shapes ---------------------------------------------------------------------------------

    def _is_mixed(self, contents: Contents) -> bool:
        """Return whether the column divides the rows into groups. Blank cells are a group too."""
        values = contents.values or Counter[str]()
        return len({folded(word) for word in values}) > 1 or values.total() < self._rows

    def _is_category(self, contents: Contents) -> bool:
        """Return whether the column divides the rows into a few groups with short names."""
        words = _words(contents)
        return (
            len(words) <= min(CATEGORIES_MAX, max(3, self._rows // 2))
            and _are_words(words)
            and self._is_mixed(contents)
            and not self._describes_items(contents)
        )

    def _describes_items(self, contents: Contents) -> bool:
        """Return whether items recur, and always with the same value, as with a category."""
        values, levels = contents.values, contents.by_level
        if not values or not levels:
            return False
        return 2 * len(levels) <= values.total() == self._rows and min(values.values()) > 1


def watched(kind: str, columns: Columns) -> tuple[int, ...]:
    """Return the positions of the columns to judge. A reason such as "sale" is a direction too."""
    texts = [name for name in _TEXTS if kind == "adjust" and name not in columns.mapped]
    return *columns.unused, *[at for name in texts for at in columns.cells.get(name, ())]


def _has_effect(values: dict[str, Any]) -> bool:
    """Return whether a row may change the stock. The other rows are no evidence."""
    if "sku" not in values:  # A line with only a reference may hold the status of an order.
        return "reference" in values and "quantity" not in values
    if is_total(str(values["sku"])):
        return False
    if "cancelled" in values and any(
        flag_of(cell) is not False and not is_blank(cell) for cell in values["cancelled"].values()
    ):
        return False
    return "status" not in values or not any(
        meaning_of(str(cell)) in ("cancelled", "skip") for cell in values["status"].values()
    )


def _texts(cells: Sequence[Any]) -> Sequence[str]:
    with suppress(TypeError):
        "".join(cells)  # This is the fastest test that every cell is a string.
        return cells
    return ["" if isinstance(cell, dict | list) else str(cell) for cell in cells]


def _words(contents: Contents) -> list[str]:
    """Return the values of a column in alphabetical order, or none if there are too many."""
    return sorted([word for word in contents.values or () if not is_blank(word)])


def _are_quantities(contents: Contents) -> bool:
    numbers = contents.numbers
    is_exact = not numbers.fractional or bool(possible_place(contents.label))
    return is_exact and 2 * numbers.rows > contents.filled


def _means_untracked(word: str) -> bool:
    is_negated = _NEGATION.match(word.casefold()) and topic_of(word) == "tracking"
    return heading_of(word) in STOCKLESS or bool(is_negated)


def _are_words(words: Sequence[str]) -> bool:
    return all(
        len(word) <= 40 and len(word.split()) <= 3 and not _NO_WORD.search(word) for word in words
    )


def _are_flags(words: Sequence[str]) -> bool:
    return bool(words) and None not in map(flag_of, words)


def _examples(words: Iterable[str]) -> str:
    shown = [f"{word!r:.40}" for word in sorted(words)]
    return f" ({', '.join(shown[:4])}{', …' if shown[4:] else ''})" if shown else ""


def _label(layout: _Layout, column: str) -> str:
    positions = layout.columns.cells.get(column)
    return label_of(layout.headings, positions[0]) if positions else ""


def _is_decided(layout: _Layout, column: str) -> bool:
    """Return whether the user or the shop system chose this column."""
    columns = layout.columns
    return column in columns.mapped or (columns.system is not None and column in columns.cells)


def _ask(contents: Contents, text: str, ways: dict[str, str], keep: str = "") -> Question:
    """Return a question whose answers give the column one of the meanings in `ways`, or none."""
    label = contents.label
    answers = [answer(way, columns={label: meaning}) for meaning, way in ways.items()]
    last = answer(f"read it as the {keep}", columns={label: keep}) if keep else ignore(label)
    return Question("column", label, f"column {label!r:.60} {text}", (*answers, last))
