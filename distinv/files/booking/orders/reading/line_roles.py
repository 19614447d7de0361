"""Combine the statuses of one line into its role, or ask the user what a status means."""

from collections.abc import Collection, Mapping
from typing import Literal, NamedTuple, TypeAlias

from msgspec import Struct

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.files.words import scope_of, words_for
from distinv.layout import Meaning
from distinv.model import Question

Role: TypeAlias = Literal["sold", "skip", "cancelled", "returned", "return", "void", "charge"]
"""A `cancelled` or `returned` line is no longer sold. A `return` line reports goods coming back,
and a `void` line is a return that did not take place.
"""
Place: TypeAlias = Literal["line", "continuation", "header"]
"""A continuation has no reference of its own, and a header has neither a SKU nor a quantity."""

type _Rules = dict[Meaning | None, Role | None]
"""The role that each meaning gives a line. The first of these meanings that it has decides."""
_UNKNOWN_WORD = None
_ASK = None
ANY_DATE = "date"
"""The text that stands for every date in a status cell. Answers and reports use it as a name."""


class StatusCell(NamedTuple):
    heading: str
    text: str
    """The status. Every date is replaced by `ANY_DATE`, so that there are few different cells."""
    is_cancellation: bool
    """Whether the column says if, or when, the line was cancelled."""


class LineFacts(Struct, frozen=True, gc=False):
    """Everything about a line that bears on its role."""

    cells: tuple[StatusCell, ...]
    place: Place
    is_negative: bool
    counts_returns: bool
    """Whether the line states how many of its units came back."""


class Status(NamedTuple):
    name: str
    """The key that selects this status in the `statuses` option."""
    meaning: Meaning | None
    """None for an unknown word."""
    is_answered: bool = False
    """Whether the user has given the meaning."""
    is_state: bool = False
    """Whether an unknown word occurs among the states of orders, and not among types of lines."""
    column: str = ""
    is_total: bool = False
    """Whether the status takes back the whole line, whatever its returned quantity says."""
    key: str = ""
    """The `status_key` of the word, or of the heading above a yes or a date."""
    is_removal: bool = False
    """Whether the status shows that the line was removed from its order; see `removed_lines`."""
    answer: str = ""
    """The user's own word for the meaning, which can also say whether the goods have left."""

    @property
    def is_full_refund(self) -> bool:
        is_refund = self.key in words_for("status_refunded").keys
        return is_refund and not words_for("mark_partial").occurs_in(self.key)


class Verdict(Struct, frozen=True, cache_hash=True):
    role: Role | None
    """The role of the line, or None if the user must explain `cause`."""
    cause: Status
    """The status that has decided the role."""
    statuses: tuple[Status, ...]
    line: LineFacts

    @property
    def is_returned_sale(self) -> bool:
        """Whether a line that the user calls a return is the sale itself, in a later state.

        Booking it as a separate return would add goods that the import may never have taken out.
        """
        states_returned_units = self.line.is_negative or self.line.counts_returns
        if self.role != "return" or states_returned_units:
            return False
        return any(status.is_state for status in self.statuses)

    @property
    def is_refunded(self) -> bool:
        """Whether a sale is refunded in full."""
        if self.role not in (None, "sold", "returned") or self.line.is_negative:
            return False
        return any(status.is_full_refund for status in self.statuses)

    @property
    def is_removed(self) -> bool:
        """Whether the line is not sold because it was removed from its order."""
        return any(status.is_removal and status.meaning == "cancelled" for status in self.statuses)

    @property
    def is_voided(self) -> bool:
        """Whether the line was removed, or a status calls it void and none calls it cancelled."""
        if self.role != "cancelled":
            return False
        if self.is_removed:
            return True
        keys = [status.key for status in self.statuses if status.meaning == "cancelled"]
        return all(key in words_for("status_voided").keys for key in keys)

    @property
    def is_shipped(self) -> bool:
        """Whether a status says that the line's goods have left, and none that they are back."""
        keys = {status.key for status in self.statuses}
        if not keys.isdisjoint(words_for("status_returned").keys):
            return False
        own_keys = {status.key for status in self.statuses if scope_of(status.column) == "line"}
        # A line that is itself "pending" has not left, even if its order counts as shipped.
        if not own_keys.isdisjoint(words_for("status_open").keys):
            return False
        return not keys.isdisjoint(words_for("status_picked").keys)


def verdict_of(statuses: tuple[Status, ...], line: LineFacts) -> Verdict:
    """Let the strongest status decide a line's role. Without one, the sale or return took place.

    Columns can disagree: an order that is both "paid" and "cancelled" must not be sold.
    """
    by_meaning: dict[Meaning | None, Status] = {}
    for status in statuses:
        by_meaning.setdefault(status.meaning, status)
    # A refund is judged as a return too. The customer may have kept the goods, so the rules for
    # returns ask the user unless the line shows that they came back.
    is_return = line.is_negative or "return" in by_meaning or "refund" in by_meaning
    rules = _rules_for_return(by_meaning, line) if is_return else _rules_for_sale(statuses, line)
    # The rules list the strongest meaning first, so the first one that the line has decides.
    for meaning, role in rules.items():
        if meaning in by_meaning:
            return Verdict(role, by_meaning[meaning], statuses, line)
    return Verdict("return" if is_return else "sold", Status("", "neutral"), statuses, line)


def _rules_for_return(meanings: Collection[Meaning | None], line: LineFacts) -> _Rules:
    """Return the meanings that keep a return from being booked, the strongest first."""
    # "Cancelled" may refer to the sale or to the return.
    rules: _Rules = {"charge": "charge", "skip": "void", "cancelled": _ASK, _UNKNOWN_WORD: _ASK}
    states_returned_units = line.is_negative or line.counts_returns
    came_back = states_returned_units or "return" in meanings or "returned" in meanings
    if not came_back:
        rules["refund"] = _ASK  # The customer may have kept the goods.
    if "sold" not in meanings:
        rules["open"] = _ASK  # No other status, such as "completed", settles a pending return.
    return rules


def _rules_for_sale(statuses: Collection[Status], line: LineFacts) -> _Rules:
    """Return the meanings that decide whether an ordered line is sold, the strongest first."""
    rules: _Rules = {
        "charge": "charge",
        "cancelled": "cancelled",
        "skip": "skip",
        _UNKNOWN_WORD: _ASK,
    }
    # A returned quantity is more precise than a status such as "refunded", and overrules it.
    is_all_back = any(status.meaning == "returned" and status.is_total for status in statuses)
    if is_all_back or not line.counts_returns:
        rules["returned"] = "returned"
        rules["refunded"] = _ASK
    rules["sold"] = "sold"
    # A return or refund proves that there was a sale, even if another column says "pending".
    if not any(status.meaning in ("returned", "refunded") for status in statuses):
        rules["open"] = _ASK
    return rules


def status_question(status: Status, text: str, labels: Mapping[str, str]) -> Question:
    """Return a question about a status. `labels` has the label of each possible meaning."""
    answers = [answer(label, statuses={status.name: meaning}) for meaning, label in labels.items()]
    return Question("status", status.name, text, tuple(answers))


def doubt_about(status: Status, *, may_wait: bool = False) -> Question:
    """Ask about a status that leaves a line's role open, and offer only the meanings that fit.

    `may_wait` says that only this status can tell whether the line's goods have left.
    """
    name = status.name
    restock = Message("put the goods back into stock")
    if status.is_removal:
        text = Message(
            "some lines are pending in fulfilled orders, and the file does not say whether they "
            "need shipping"
        )
        labels = {
            "cancel": Message("treat them as removed from their orders"),
            "sold": Message("treat them as sold"),
        }
    elif status.meaning == "refund":
        text = Message("the line type {name!r} does not say whether the goods came back", name=name)
        labels = {"skip": Message("leave the stock as it is"), "return": restock}
    elif status.meaning == "cancelled":
        text = Message(
            "cannot tell from the status {name!r} whether the line cancels a sale, or is a return "
            "that was cancelled",
            name=name,
        )
        labels = {"cancel": Message("ignore such returns"), "return": restock}
    elif status.meaning == "refunded" and words_for("mark_partial").occurs_in(name):
        text = Message(
            "the status {name!r} does not say which goods came back, if any; a column with the "
            "returned quantity would",
            name=name,
        )
        labels = {"sold": Message("treat all the goods as sold")}
    elif status.meaning == "refunded":
        text = Message(
            "cannot tell from the status {name!r} whether this order was a sale, or whether the "
            "goods came back",
            name=name,
        )
        labels = {
            "sold": Message("treat the goods as sold"),
            "return": Message("treat the goods as returned"),
        }
    else:
        text = Message(
            "cannot tell from the status {name!r} whether this order was a sale", name=name
        )
        labels = {"skip": Message("leave such lines out"), "sold": Message("treat them as sold")}
        if may_wait:
            labels["sold"] = Message("treat them as sold, and their goods as gone")
            labels["waiting"] = Message("reserve their goods, which are still on the shelf")
        if status.meaning is _UNKNOWN_WORD:
            labels["cancel"] = Message("treat them as cancelled")
            labels["return"] = Message("treat them as returns")
    return status_question(status, text, labels)
