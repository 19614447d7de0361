"""Apply the columns that modify a row, such as its direction, and a layout's conventions."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Set
from typing import Any

from distinv.errors import InvalidRequest
from distinv.files.questions import answer
from distinv.files.reading.cell_formats import is_blank, is_total
from distinv.files.reading.columns import Wanted, ignore
from distinv.files.words import flag_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.layout import Layout
from distinv.model import Question

INHERITED_CHARS = max(LIMITS.note_chars, LIMITS.name_chars) + 1
"""Length to which a value from an earlier row is cut, to save time. It is then still too long."""
MODIFIERS = ("direction", "tracked", "untracked", "pack_size", "subtract")
EMPTY = "(empty)"
"""The word with which the option `statuses` refers to an empty cell."""
_SIGNED = " (negative)"
"""The suffix that limits a direction to negative lines. A positive one may be a reversal."""
_DIRECTIONS_MAX = 1_000
_WORDS_MAX = 50
"""Maximum number of unknown words to ask about."""

_IN_BRACKETS = re.compile(r"\[([^\]]+)\]\s*(.*)", re.DOTALL)
_WHOLE = re.compile(r"([+-]?[0-9]{1,18})(?:[.,](?:0{1,2}|0{4,9}))?")
_NEGATIVE = re.compile(r"\s*[-−(].*|.*\d\s*[-−]\s*")


def is_negative(value: object) -> bool:
    return _NEGATIVE.fullmatch(str(value)[:100]) is not None and not is_blank(value)


def whole_of(value: object) -> int | None:
    """Return the value of a cell that holds an unambiguous whole number, or else None."""
    found = _WHOLE.fullmatch(str(value).strip())
    return None if found is None else int(found[1])


class Corrections:
    """Corrects the rows of one reading of a file, in order."""

    def __init__(
        self, wanted: Wanted, statuses: Mapping[str, str] | None, guess: Callable[[str], str | None]
    ) -> None:
        """`guess` returns the direction for a word that is not among the `statuses`, or None."""
        self._guess = guess
        self.directions: dict[str, str] = {}
        """The direction in which each word has been read, or "" if it is unknown."""
        self._amount, self._subject = wanted.amount, wanted.subject
        self._given = {word.strip().casefold(): each for word, each in (statuses or {}).items()}
        self._unknown: dict[tuple[str, str], None] = {}
        """The unknown words, each with the name of its column."""
        self._filled = {"status"}
        """Names of the columns that have a word in some row."""
        self._has_signs = False
        self._has_negated = False
        self._name = ""
        self._order_locations: dict[str, Any] = {}

    def complete(self, values: dict[str, Any], layout: Layout) -> None:
        """Apply the layout's `sku_format` and `grouped`. Raises InvalidRequest."""
        code = str(values.get("sku", ""))
        if layout.sku_format == "brackets" and (found := _IN_BRACKETS.fullmatch(code)):
            values["sku"], values["name"] = found[1].strip(), found[2].strip()
        elif layout.sku_format == "bar" and "|" in code:
            values["sku"], values["name"] = [part.strip() for part in code.split("|")[:2]]
        if not layout.grouped:
            return
        if "sku" in values and self._name:  # Only the first variant has the product's name.
            values.setdefault("name", self._name)
        self._name = str(values.get("name", self._name))[:INHERITED_CHARS]
        if self._subject == "orders" and "reference" in values:
            self._locate_order(values)

    def _locate_order(self, values: dict[str, Any]) -> None:
        """Copy the location from the first line of an order, which may be the only one with it."""
        location = values.get("location")
        first = self._order_locations.setdefault(str(values["reference"]), location)
        if first is not None:
            values.setdefault("location", first)
        elif location is not None:
            raise InvalidRequest(
                "the first line of this order has no location; enter it in every line"
            )

    # --- columns that modify the quantity -------------------------------------------------------

    def modify(self, values: dict[str, Any], layout: Layout) -> str:
        """Apply and remove the values of the `MODIFIERS`.

        Return the reason why the row is ignored, or an empty string. Raises InvalidRequest.
        """
        found = {name: values.pop(name) for name in MODIFIERS if name in values}
        quantity = values.get(self._amount)
        for name in ("tracked", "untracked"):
            if name in found and not self._is_tracked(name, found[name], quantity, layout):
                return "whose stock is not tracked"
        if not is_blank(found.get("subtract")):
            rest = 0 if is_blank(quantity) else _whole(quantity, "the quantity")
            quantity = values[self._amount] = rest - abs(_whole(found["subtract"], "the deduction"))
        if is_blank(quantity):
            return ""
        if not is_blank(found.get("pack_size")):
            size = _whole(found["pack_size"], "the pack size")
            if size < 1:
                raise InvalidRequest(f"the pack size must be at least 1, not {size}")
            quantity = values[self._amount] = _whole(quantity, "the number of packs") * size
        if self._subject == "changes" and "sku" in values and whole_of(quantity) != 0:
            return self._direct(values, found.get("direction"))
        return ""

    def fill_in(self, values: dict[str, Any]) -> bool:
        """Treat a missing JSON key like an empty cell. Return whether this added a modifier."""
        name = "direction" if self._subject == "changes" else "tracked"
        if name in values or (name == "tracked" and values.get("on_hand") not in (0, "0")):
            return False
        if EMPTY not in self._given:
            self._unknown[name, EMPTY] = None
            return False
        values[name] = "" if name == "direction" else []
        return True

    def _direct(self, values: dict[str, Any], word: object) -> str:
        """Give the quantity the sign of its direction. A negative quantity stays negative."""
        if word == "" and is_total(str(values["sku"])):
            return "with a total"
        is_signed = is_negative(values[self._amount])
        ways = [self._status(*each) for each in values.pop("status", {}).items()]
        if word is not None:
            self._filled.update(["direction"] if str(word).strip() else [])
            known = self._given.get(f"{_word(word).casefold()}{_SIGNED}") if is_signed else None
            ways.append(self._meaning("direction", word, known or self._guess(str(word))))
            if not known and len(self.directions) < _DIRECTIONS_MAX:
                self.directions[_word(word)] = ways[-1] or ""
        self._has_signs |= is_signed
        if "out" in ways and not is_signed:
            values[self._amount], self._has_negated = _negated(values[self._amount]), True
        return "whose direction is skipped" if "skip" in ways else ""

    def _status(self, label: str, cell: object) -> str | None:
        """Return the meaning of a status. The answer for a flag holds only in its column."""
        known = self._given.get(_word(cell).casefold()) if flag_of(cell) is None else None
        known = "in" if is_blank(cell) else known if known in ("in", "skip") else None
        return self._meaning("status", f"{label}: {_word(cell)}", known)

    def _is_tracked(self, name: str, cells: list[Any], amount: Any, layout: Layout) -> bool:
        filled = [cell for cell in cells if not is_blank(cell)]
        self._filled.update([name] if filled else [])
        if not filled:
            # An empty cell may mean "no", but that matters only if the 0 is a placeholder.
            is_open = name == "tracked" and not layout.grouped and whole_of(amount) == 0
            return not is_open or self._meaning(name, "", None) != "skip"
        meanings = {name == "tracked": "in", name != "tracked": "skip", None: None}
        return any(self._meaning(name, cell, meanings[flag_of(cell)]) != "skip" for cell in filled)

    def _meaning(self, column: str, cell: object, known: str | None) -> str | None:
        """Return `in`, `out` or `skip` for a word, or record it as unknown and return None."""
        word = _word(cell)
        given = self._given.get(word.casefold(), known)
        if given is None and len(self._unknown) < _WORDS_MAX:
            self._unknown[column, word] = None
        return {"sold": "out", "return": "in", "cancel": "skip"}.get(given or "", given)

    def questions(self, heading_for: Callable[[str], str], mapped: Set[str]) -> list[Question]:
        """Ask about the unknown words. `mapped` holds the roles that the user chose."""
        questions = []
        if self._has_signs and "direction" in self._filled and "direction" not in mapped:
            # The signs already give the direction, so the words matter only if they disagree.
            self._filled.remove("direction")
            found = self.directions.items()
            self.directions = {at + _SIGNED * (way == "out"): way or "in" for at, way in found}
            if self._has_negated:
                label = heading_for("direction")
                text = (
                    f"some quantities are negative, but column {label!r:.60} marks positive ones "
                    "as outgoing"
                )
                way = answer("subtract those too", columns={label: "direction"})
                questions.append(Question("column", label, text, (way, ignore(label))))
        for column, word in sorted(self._unknown):
            if column not in self._filled:
                continue
            if self._subject == "changes":
                doubt = "adds to the stock or takes from it"
                ways = {"in": "add these lines", "out": "subtract them", "skip": "skip them"}
            else:
                doubt = "means that the item's stock is tracked"
                ways = {"in": "import these lines", "skip": "skip them"}
            heading = word.partition(": ")[0] if column == "status" else heading_for(column)
            text = f"cannot tell whether {word!r:.60} in column {heading!r:.60} {doubt}"
            answers = [answer(label, statuses={word: each}) for each, label in ways.items()]
            questions.append(Question("status", word, text, (*answers, ignore(heading))))
        return questions


def _word(cell: object) -> str:
    return str(cell).strip()[:100] or EMPTY


def _whole(value: object, what: str) -> int:
    number = whole_of(value)
    if number is None:
        raise InvalidRequest(f"{what} must be a whole number, not {value!r:.60}")
    return number


def _negated(quantity: Any) -> Any:
    """Return a cell with the opposite sign. An invalid cell stays invalid."""
    if type(quantity) is str:
        return f"-{quantity.strip().removeprefix('+')}"
    return -quantity if type(quantity) in (int, float) else quantity
