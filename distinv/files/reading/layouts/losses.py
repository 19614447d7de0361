"""Ask about adjustments that name a loss, such as `Breakages`, but have no minus signs.

One such word shows that the file's author leaves out the signs. Each reason then needs an answer,
because `found` may stand beside `broken`. The option `statuses` has the answers.

A delivery cannot subtract goods, so it only asks whether such a title is harmless. So it does for
a title such as `Quotation`.
"""

from functools import cached_property

from distinv._util.messages import Message
from distinv.files.formats.cell_formats import is_blank, is_total
from distinv.files.questions import answer
from distinv.files.reading.layouts.order_signs import AS_ORDER, ORDER_TITLES, split_title
from distinv.files.reading.rows.columns import positions_of
from distinv.files.reading.rows.corrections import EMPTY, is_negative, negated, whole_of
from distinv.files.reading.rows.row_reader import Row
from distinv.files.reading.rows.table import Table
from distinv.files.words import MONTH_NAMES, Words, words_for
from distinv.model import Question

LOSSES = words_for("mark_loss", "topic_defect", "mark_sent_away")
_SALES = words_for("title_sales")
_OUTGOING = words_for("mark_loss", "topic_defect", "mark_sent_away", "title_sales")
_OTHER_DOCUMENTS = words_for("title_no_delivery", "title_order")
_DELIVERY = words_for("title_delivery", "topic_received")
_AROUND_LOSS = words_for("around_loss", *MONTH_NAMES).keys
_SUFFIX = " (unsigned)"
"""This keeps an answer about the reason `Damaged` from redefining the status `Damaged`."""
_TEXTS_MAX = 20
"""Number of different reasons that are asked about at a time."""
_TEXT_CHARS = 100


class Losses:
    """Gives the adjustments their signs during one reading of a file."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._answers = {}
        for text, meaning in (table.options.statuses or {}).items():
            if text.endswith(_SUFFIX):
                self._answers[text.removesuffix(_SUFFIX).casefold()] = meaning
        self._names_loss = False
        self._has_subtracted = False
        self._unanswered: dict[str, None] = {}

    def signed(self, row: Row, *, is_outgoing: bool) -> Row:
        """Return the row with a minus sign if an answer says that its goods went out.

        `is_outgoing` is such an answer about a text above the row.
        """
        if not _is_positive(row):
            return row
        if is_total(str(row.values["sku"])):  # It adds up the numbers without their signs.
            return Row(row.line, {}, skip=Message("with a total")) if self._has_subtracted else row
        if not is_outgoing and not self._is_loss(row):
            return row
        self._has_subtracted = True
        return Row(row.line, row.values | {"quantity": negated(row.values["quantity"])})

    def _is_loss(self, row: Row) -> bool:
        """Follow the answer about a row's text, or keep the text to ask about it."""
        own_text = row.values.get("reason") or row.values.get("note") or EMPTY
        text = self._loss_in_titles or str(own_text).strip()[:_TEXT_CHARS]
        meaning = self._answers.get(text.casefold())
        if meaning is None and len(self._unanswered) < _TEXTS_MAX:
            self._unanswered[text] = None
        if not self._names_loss:
            texts = [text, str(row.values.get("note", ""))]
            has_word = bool(self._loss_in_titles) or any(map(LOSSES.occurs_in, texts))
            self._names_loss = meaning == "out" or has_word
        return meaning == "out" and not self._states_directions

    def questions(self) -> list[Question]:
        """Return a question for each text whose lines may go either way."""
        if self._table.kind == "receive":
            return self._questions_about_delivery()
        is_known_to_omit_signs = "out" in self._answers.values()
        if not self._names_loss and not is_known_to_omit_signs:
            return []
        if not self._unanswered or self._states_directions:
            return []
        return [_ask_about(text) for text in self._unanswered]

    def _questions_about_delivery(self) -> list[Question]:
        """Ask about a title which says that the goods went out, or have not been sent."""
        for text in self._titles():
            if word := _whole_title(text, _OUTGOING):
                cause = Message(
                    "the file is headed {text!r:.60}, but a delivery adds to the stock. If these "
                    "goods went out, import the file as adjustments",
                    text=text,
                )
            elif (word := _other_document(text)) and not self._confirms_delivery():
                cause = Message(
                    "the file is headed {text!r:.60}, so these goods may not have arrived",
                    text=text,
                )
            else:
                continue
            if self._answers.get(word) != "in":
                add = answer(Message("add these lines"), statuses={word + _SUFFIX: "in"})
                answers = (AS_ORDER, add) if ORDER_TITLES.occurs_in(text) else (add,)
                return [Question("status", word, cause, answers)]
        return []

    def _confirms_delivery(self) -> bool:
        """Return whether a title such as `Purchase order 12` is only a delivery's reference."""
        texts = [*self._titles(), *self._quantity_labels()]
        return any(map(_DELIVERY.occurs_in, texts))

    @cached_property
    def _loss_in_titles(self) -> str:
        """The word for a loss or a sale that concerns every line, or else "".

        The rest of its title is left out, because that may change with each week.
        """
        for text in [*self._quantity_labels(), *self._titles()]:
            if word := LOSSES.first_in(text) or _whole_title(text, _SALES):
                return word
        return ""

    def _titles(self) -> list[str]:
        titles = [str(cell).strip() for row in self._table.above for cell in row.cells]
        return [*titles, self._table.layout.sheet or ""]

    @cached_property
    def _states_directions(self) -> bool:
        """Whether a minus sign or a column gives the directions. This may read the whole file."""
        table = self._table
        if table.heading_for("direction") or table.heading_for("subtract"):
            return True
        positions = positions_of(self._quantity_labels(), table.labels(table.headings))
        columns = map(table.column, positions.values())
        return any(any(map(is_negative, cells)) for cells in columns)

    def _quantity_labels(self) -> list[str]:
        roles = self._table.layout.columns
        return [label for label, role in roles.items() if role.partition("@")[0] == "quantity"]


def _whole_title(text: str, words: Words) -> str:
    """Return the word of a title like `Breakages, week 12`, but not `Report breakages at once`."""
    word = words.first_in(text)
    return word if word and _AROUND_LOSS.issuperset(words.others_in(text)) else ""


def _other_document(title: str) -> str:
    """Return the word of a title like `Quotation`, or `Purchase order PO-7, Clay Works`."""
    words, _ = split_title(title)
    return _whole_title(title, _OTHER_DOCUMENTS) or _whole_title(words, _OTHER_DOCUMENTS)


def _is_positive(row: Row) -> bool:
    if row.problem or row.skip or "sku" not in row.values:
        return False
    quantity = row.values.get("quantity")
    return not (is_blank(quantity) or is_negative(quantity) or whole_of(quantity) == 0)


def _ask_about(text: str) -> Question:
    cause = Message(
        "no quantity has a minus sign, so the lines marked {text!r:.60} may add to the stock or "
        "take from it",
        text=text,
    )
    if text == EMPTY:
        cause = Message(
            "no quantity has a minus sign, so the lines without a reason may add to the stock or "
            "take from it"
        )
    answers = (
        answer(Message("subtract them"), statuses={text + _SUFFIX: "out"}),
        answer(Message("add these lines"), statuses={text + _SUFFIX: "in"}),
    )
    return Question("status", text, cause, answers)
