"""Apply the columns that modify a row, such as its direction, and a layout's conventions."""

import re
from collections.abc import Callable, Mapping, Set
from typing import Any

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.cell_formats import is_blank, is_total, number_of
from distinv.files.questions import answer
from distinv.files.reading.rows.columns import Wanted, ignore
from distinv.files.words import flag_of, status_key, words_for
from distinv.inventory.protocol.rules import LIMITS
from distinv.layout import Layout
from distinv.model import Question

INHERITED_CHARS = max(LIMITS.note_chars, LIMITS.name_chars) + 1
"""Length to which a value from an earlier row is cut, to save time. It is then still too long."""
MODIFIERS = ("direction", "tracked", "untracked", "pack_size", "packs", "subtract")
EMPTY = "(empty)"
"""The word with which the option `statuses` refers to an empty cell."""
SIGNED = " (negative)"
"""The suffix that limits a direction to negative lines. A positive one may be a reversal."""
_AS_DIRECTION = {"sold": "out", "return": "in", "cancel": "skip"}
"""The direction for each meaning that the option `statuses` offers for orders."""
RECEIVED = "received_quantity"
_PURCHASE_STATUSES = {
    **dict.fromkeys(words_for("purchase_open", "status_open").keys, "waiting"),
    **dict.fromkeys(words_for("purchase_received", "status_completed").keys, "received"),
    **dict.fromkeys(words_for("status_cancelled").keys, "cancel"),
}
_OF_PURCHASE = ("reference", "supplier", "location", "due")
_NOT_TRACKED = Message("whose stock is not tracked")
_SKIPPED = Message("whose direction is skipped")
_QUANTITY = Message("the quantity")
_DEDUCTION = Message("the deduction")
_PACK_SIZE = Message("the pack size")
_PACK_COUNT = Message("the number of packs")
_DIRECTIONS_MAX = 1_000
_WORDS_MAX = 50
"""Maximum number of unknown words to ask about."""

_IN_BRACKETS = re.compile(r"\[([^\]]+)\]\s*(.*)", re.DOTALL)
_WHOLE = re.compile(r"([+-]?[0-9]{1,18})(?:[.,](?:0{1,2}|0{4,9}))?")
_NEGATIVE = re.compile(r"\s*[-−(].*|.*\d\s*[-−]\s*")


def is_negative(value: object) -> bool:
    """Return whether a cell is written like `-2`, `(2)` or `2-`. A lone dash is a blank."""
    return _NEGATIVE.fullmatch(str(value)[:100]) is not None and not is_blank(value)


def whole_of(value: object) -> int | None:
    """Return the value of a cell that holds an unambiguous whole number, or else None.

    `2.00` is 2, but `2.000` may be two thousand, and the file's decimal mark is not yet known.
    """
    found = _WHOLE.fullmatch(str(value).strip())
    return None if found is None else int(found[1])


def received_units(values: Mapping[str, Any]) -> Any:
    """Return the received quantity of a purchase order's line. A yes stands for all its units."""
    flag = flag_of(values[RECEIVED])
    if flag is None or number_of(str(values[RECEIVED])) is not None:
        return values[RECEIVED]
    return values["quantity"] if flag else 0


class Corrections:
    """Corrects the rows of one reading of a file, in order."""

    def __init__(
        self, wanted: Wanted, statuses: Mapping[str, str] | None, guess: Callable[[str], str | None]
    ) -> None:
        """`guess` returns the direction for a word that is not among the `statuses`, or None."""
        self._guess = guess
        self.directions: dict[str, str] = {}
        """The direction in which each word has been read, or "" if it is unknown."""
        self._amount = wanted.amount
        self._subject = wanted.subject
        self._given = {
            word.strip().casefold(): meaning for word, meaning in (statuses or {}).items()
        }
        self._unknown: dict[tuple[str, str], None] = {}
        """The role of the column and the word, for each unknown word."""
        self._filled = {"status"}
        """The roles that have a word in some row. An entirely empty column raises no question."""
        self._has_negatives = False
        """Whether a line is negative in the file itself."""
        self._negating_words: set[str] = set()
        """The directions of the lines whose positive quantities were made negative."""
        self._product_name = ""
        self._order_locations: dict[str, Any] = {}
        self._is_purchase = RECEIVED in wanted.allowed
        self._purchase_number = ""
        self._first_rows: dict[str, dict[str, Any]] = {}
        """The values in the first row of each purchase order."""

    def complete(self, values: dict[str, Any], layout: Layout) -> None:
        """Apply the layout's `sku_format` and `grouped`. Raises InvalidRequest.

        Shop systems write `[SKU] Name` in one cell, or state a name only in a group's first line.
        """
        code = str(values.get("sku", ""))
        if layout.sku_format == "brackets" and (found := _IN_BRACKETS.fullmatch(code)):
            values["sku"] = found[1].strip()
            values["name"] = found[2].strip()
        elif layout.sku_format == "bar" and "|" in code:
            sku, name, *_ = code.split("|")
            values["sku"] = sku.strip()
            values["name"] = name.strip()
        if not layout.grouped:
            return
        if "sku" in values and self._product_name:  # Only the first variant has the product's name.
            values.setdefault("name", self._product_name)
        self._product_name = str(values.get("name", self._product_name))[:INHERITED_CHARS]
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
                Message("the first line of this order has no location; enter it in every line")
            )

    def continue_purchase(self, values: dict[str, Any]) -> None:
        """Give a row the number above it if it has none, and the details of that purchase order."""
        if values.get("reference", "") != "":
            self._purchase_number = str(values["reference"])
        is_continued = "reference" in self._first_rows.get(self._purchase_number, ())
        first = self._first_rows.setdefault(self._purchase_number, dict(values))
        for role in _OF_PURCHASE:
            if role in first and values.get(role, "") == "":
                values[role] = first[role]
        if is_continued and "status" not in values and not is_total(str(values.get("sku"))):
            # The first row's status may be its own or the whole order's, so this raises a question.
            for label, cell in first.get("status", {}).items():
                if _PURCHASE_STATUSES.get(status_key(str(cell))) != "waiting":
                    values["status"] = {label: EMPTY}

    # --- columns that modify the quantity -------------------------------------------------------

    def modify(self, values: dict[str, Any], layout: Layout) -> str:
        """Apply and remove the values of the `MODIFIERS`.

        Return the reason why the row is ignored, or an empty string. Raises InvalidRequest.
        """
        modifiers = {role: values.pop(role) for role in MODIFIERS if role in values}
        quantity = values.get(self._amount)
        if not is_blank(modifiers.get("pack_size")) and whole_of(modifiers["pack_size"]) != 1:
            values["is_in_packs"] = True
        for role in ("tracked", "untracked"):
            if role in modifiers and not self._is_tracked(role, modifiers[role], quantity, layout):
                return _NOT_TRACKED
        if "packs" in layout.columns.values():  # The quantity is then only the loose units.
            pack_size = modifiers.pop("pack_size", "")
            if is_blank(pack_size) and is_total(str(values.get("sku"))):
                return Message("with a total")
            quantity = _with_packs(quantity, modifiers.get("packs"), pack_size)
        if not is_blank(modifiers.get("subtract")):
            quantity = _after_deduction(quantity, modifiers["subtract"])
        if is_blank(quantity):
            return ""
        if not is_blank(modifiers.get("pack_size")):
            quantity = _in_pieces(quantity, modifiers["pack_size"])
            if not is_blank(values.get(RECEIVED)):
                values[RECEIVED] = _in_pieces(received_units(values), modifiers["pack_size"])
        values[self._amount] = quantity
        if self._subject == "changes" and "sku" in values and whole_of(quantity) != 0:
            return self._apply_direction(values, modifiers.get("direction"))
        return ""

    def fill_in(self, values: dict[str, Any]) -> bool:
        """Treat a missing JSON key like an empty cell. Return whether this added a modifier.

        Programs often omit empty keys, and such an object must get the same question as a CSV line.
        """
        role = "direction" if self._subject == "changes" else "tracked"
        if role in values:
            return False
        if role == "tracked" and values.get("on_hand") not in (0, "0"):
            return False  # Only a 0 can be a placeholder for untracked stock.
        if EMPTY not in self._given:
            self._unknown[role, EMPTY] = None  # This asks only if other objects have the key.
            return False
        values[role] = "" if role == "direction" else []
        return True

    def _apply_direction(self, values: dict[str, Any], direction_cell: object) -> str:
        """Give the quantity the sign of its direction and statuses. A negative one stays negative.

        Return the reason why the row is ignored, or an empty string.
        """
        if direction_cell == "" and is_total(str(values["sku"])):
            return Message("with a total")
        is_signed = is_negative(values[self._amount])
        self._has_negatives |= is_signed
        statuses = values.pop("status", {})
        meanings = [self._status(label, cell) for label, cell in statuses.items()]
        if direction_cell is not None:
            meanings.append(self._direction(direction_cell, is_signed=is_signed))
        if "out" in meanings and not is_signed:
            values[self._amount] = negated(values[self._amount])
            self._negating_words.add(_word(direction_cell))
        if "cancel" in meanings:  # Only the statuses of a purchase order have these meanings.
            values.update({self._amount: 0, RECEIVED: 0})
        elif "received" in meanings:
            values[RECEIVED] = values[self._amount]
        return _SKIPPED if "skip" in meanings else ""

    def _direction(self, cell: object, *, is_signed: bool) -> str | None:
        """Return the meaning of a cell in the direction column, and record it for the layout."""
        word = _word(cell)
        if str(cell).strip():
            self._filled.add("direction")
        if is_signed and (when_negative := self._given.get(word.casefold() + SIGNED)):
            # This answer is only for negative lines, so it is not recorded as the word's meaning.
            return _AS_DIRECTION.get(when_negative, when_negative)
        meaning = self._meaning("direction", cell, default=self._guess(str(cell)))
        if len(self.directions) < _DIRECTIONS_MAX:
            self.directions[word] = meaning or ""
        return meaning

    def _status(self, label: str, cell: object) -> str | None:
        """Return the meaning of a movement's status, which is looked up as `heading: word`.

        An answer for the bare word also counts, but it cannot turn the sign. Nor does it count for
        a yes or a no, which means something else under each heading.
        """
        word = _word(cell)
        general_answer = self._given.get(word.casefold())
        default = None
        if is_blank(cell):
            default = "in"
        elif self._is_purchase:
            default = general_answer or _PURCHASE_STATUSES.get(status_key(word))
        elif flag_of(cell) is None and general_answer in ("in", "skip"):
            default = general_answer
        return self._meaning("status", f"{label}: {word}", default)

    def _is_tracked(self, role: str, cells: list[Any], quantity: Any, layout: Layout) -> bool:
        """Return whether a row's stock counts, by its `tracked` or its `untracked` cells.

        Shops export a 0 for items whose stock they do not track, which must not overwrite a level.
        """
        filled = [cell for cell in cells if not is_blank(cell)]
        if not filled:
            # An empty cell may mean "no", but that matters only if the 0 is a placeholder.
            if role == "tracked" and not layout.grouped and whole_of(quantity) == 0:
                return self._meaning(role, "", default=None) != "skip"
            return True
        self._filled.add(role)
        flag_if_tracked = role == "tracked"
        for cell in filled:
            flag = flag_of(cell)
            default = None
            if flag is not None:
                default = "in" if flag == flag_if_tracked else "skip"
            if self._meaning(role, cell, default) != "skip":
                return True
        return False

    def _meaning(self, role: str, cell: object, default: str | None) -> str | None:
        """Return `in`, `out` or `skip` for a word, or record it as unknown and return None."""
        word = _word(cell)
        meaning = self._given.get(word.casefold(), default)
        if meaning == "cancel" and self._is_purchase:
            return meaning
        if meaning is not None:
            return _AS_DIRECTION.get(meaning, meaning)
        if len(self._unknown) < _WORDS_MAX:
            self._unknown[role, word] = None
        return None

    def questions(
        self,
        heading_for: Callable[[str], str | None],
        mapped: Set[str],
        doubts_signs: Callable[[Set[str]], bool],
    ) -> list[Question]:
        """Ask about mixed signs and unknown words.

        `mapped` holds the roles that the user or a layout gave. `doubts_signs` weighs the words
        that turned a sign, since a person may have settled them.
        """
        questions = []
        has_signs_and_words = self._has_negatives and "direction" in self._filled
        is_mixed = has_signs_and_words and bool(self._negating_words)
        if is_mixed and doubts_signs(self._negating_words):
            questions.append(_ask_about_mixed_signs(heading_for("direction") or ""))
        if has_signs_and_words and "direction" not in mapped:
            # The signs already give the direction, so the words matter only if they disagree.
            self._filled.remove("direction")
            self.directions = _for_signed_file(self.directions)
        for role, word in sorted(self._unknown):
            if role in self._filled:
                label = word.partition(": ")[0] if role == "status" else heading_for(role)
                questions.append(self._ask_about_word(word, label or ""))
        return questions

    def _ask_about_word(self, word: str, label: str) -> Question:
        """Return the question about an unknown direction, status or tracking flag."""
        if self._is_purchase:
            text = Message("the status {word!r:.60} is unclear", word=word)
            answers = [
                answer(Message("expect these goods"), statuses={word: "waiting"}),
                answer(Message("treat them as received"), statuses={word: "received"}),
                answer(Message("treat them as cancelled"), statuses={word: "cancel"}),
            ]
        elif self._subject == "changes":
            text = Message(
                "cannot tell whether {word!r:.60} in column {label!r:.60} adds to the stock or "
                "takes from it",
                word=word,
                label=label,
            )
            answers = [
                answer(Message("add these lines"), statuses={word: "in"}),
                answer(Message("subtract them"), statuses={word: "out"}),
            ]
        else:
            text = Message(
                "cannot tell whether {word!r:.60} in column {label!r:.60} means that the item's "
                "stock is tracked",
                word=word,
                label=label,
            )
            answers = [answer(Message("import these lines"), statuses={word: "in"})]
        skip = answer(Message("skip them"), statuses={word: "skip"})
        return Question("status", word, text, (*answers, skip, ignore(label)))


def _for_signed_file(directions: Mapping[str, str]) -> dict[str, str]:
    """Return meanings by which a layout leaves the signs of later files as they are.

    An outgoing word is limited to negative lines, so that a positive one raises a question.
    """
    meanings = {}
    for word, direction in directions.items():
        if direction == "out":
            meanings[word + SIGNED] = direction
        else:
            meanings[word] = direction or "in"
    return meanings


def _ask_about_mixed_signs(label: str) -> Question:
    """Ask about a positive outgoing line among negative ones, because it may be a reversal."""
    text = Message(
        "some quantities are negative, but column {label!r:.60} marks positive ones as outgoing",
        label=label,
    )
    subtract = answer(Message("subtract those too"), columns={label: "direction"})
    return Question("column", label, text, (subtract, ignore(label)))


def _word(cell: object) -> str:
    """Return the word by which questions and the option `statuses` refer to a cell."""
    return str(cell).strip()[:100] or EMPTY


def _after_deduction(quantity: object, deduction: object) -> int:
    """Subtract a cell such as the damaged units, which files write with either sign."""
    gross = 0 if is_blank(quantity) else _whole(quantity, _QUANTITY)
    return gross - abs(_whole(deduction, _DEDUCTION))


def _with_packs(loose: object, packs: object, pack_size: object) -> object:
    """Add the units in full packs to the loose ones. Raises InvalidRequest."""
    if is_blank(packs):
        return loose
    units = 0 if is_blank(loose) else _whole(loose, _QUANTITY)
    if whole_of(packs) == 0:  # An item that never comes in packs has no pack size.
        return units
    return units + _in_pieces(packs, pack_size)


def _in_pieces(packs: object, pack_size: object) -> int:
    """Convert a number of packs to pieces. Raises InvalidRequest."""
    size = _whole(pack_size, _PACK_SIZE)
    if size < 1:
        raise InvalidRequest(Message("the pack size must be at least 1, not {size}", size=size))
    return _whole(packs, _PACK_COUNT) * size


def _whole(value: object, what: Message) -> int:
    """Return a cell for a calculation. It must be whole, as the decimal mark is not yet known."""
    number = whole_of(value)
    if number is None:
        raise InvalidRequest(
            Message("{what} must be a whole number, not {value!r:.60}", what=what, value=value)
        )
    return number


def negated(quantity: Any) -> Any:
    """Return a cell with the opposite sign. An invalid cell stays invalid.

    Text gets a minus instead of being parsed, because the file's decimal mark is not yet known.
    """
    if type(quantity) is str:
        return f"-{quantity.strip().removeprefix('+')}"
    return -quantity if type(quantity) in (int, float) else quantity
