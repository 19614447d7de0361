"""Tell from a sold line's statuses whether its goods have left the shelf."""

from enum import Enum, auto
from functools import lru_cache

from distinv._util.messages import Message
from distinv.files.booking.orders.reading.line_roles import Status, Verdict, status_question
from distinv.files.words import scope_of, words_for
from distinv.model import Question


class Sign(Enum):
    """The meaning of a status for the goods. Of several, the first in this list decides."""

    SHIPPED = auto()
    """They have left, at a time that the status does not tell."""
    UNSHIPPED = auto()
    """They are still on the shelf."""
    UNPAID = auto()
    """They wait, unless a shipping date says otherwise."""
    GONE = auto()
    """They have left at the time of the sale, as the user has answered."""
    PAID = auto()
    """They may wait, or have left."""
    NONE = auto()


def sign_of(status: Status) -> Sign:
    key = status.key
    if status.answer == "waiting":
        return Sign.UNSHIPPED
    is_paid = key in words_for("status_paid").keys
    is_shipped = key in words_for("status_picked", "status_returned").keys
    is_unshipped = key in words_for("status_unshipped").keys
    if status.answer == "shipped":
        return Sign.GONE if is_paid or is_about_payment(status.column) else Sign.SHIPPED
    if is_paid or ((is_shipped or is_unshipped) and is_about_payment(status.column)):
        return Sign.PAID
    if is_shipped:
        return Sign.SHIPPED
    if is_unshipped:
        return Sign.UNSHIPPED
    if key in words_for("status_open").keys:
        is_about_goods = scope_of(status.column) == "line" and not is_about_payment(status.column)
        return Sign.UNSHIPPED if is_about_goods else Sign.UNPAID
    return Sign.NONE


def sign_of_line(verdict: Verdict, *, has_removal_rule: bool) -> Sign:
    """Combine a line's statuses. Its own take precedence over those of its order.

    A system with a rule for removed lines leaves other lines "pending" in a shipped order.
    """
    signs = {sign_of(status) for status in verdict.statuses}
    own = {sign_of(status) for status in own_statuses(verdict)}
    if Sign.UNSHIPPED in own and Sign.SHIPPED not in own and not has_removal_rule:
        return Sign.UNSHIPPED
    of_shipping = {sign_of(each) for each in verdict.statuses if is_about_shipping(each.column)}
    if of_shipping & {Sign.UNSHIPPED, Sign.UNPAID} and Sign.SHIPPED not in own | of_shipping:
        # A "completed" order can be "unfulfilled", but a "shipped" one has left in any case.
        completed = words_for("status_completed").keys
        signs = {sign_of(status) for status in verdict.statuses if status.key not in completed}
    return next((sign for sign in Sign if sign in signs), Sign.NONE)


def own_statuses(verdict: Verdict) -> list[Status]:
    """Return the statuses that describe a line, and not its whole order."""
    return [status for status in verdict.statuses if scope_of(status.column) == "line"]


def is_partly_shipped(verdict: Verdict) -> bool:
    """Return whether some of a line's units may have left, although the whole line waits."""
    return any(
        sign_of(status) is Sign.UNSHIPPED and words_for("mark_partial").occurs_in(status.key)
        for status in own_statuses(verdict) or verdict.statuses
    )


@lru_cache(256)
def is_subtracted_in_shop(verdict: Verdict) -> bool:
    """Return whether WooCommerce has taken an order with a line's statuses off its own stock."""
    keys = [status.key for status in verdict.statuses]
    return not words_for("status_subtracted").keys.isdisjoint(keys)


def paid_question(verdict: Verdict) -> Question:
    """Ask about the status for which `sign_of_line` has returned `PAID`."""
    status = next(each for each in verdict.statuses if sign_of(each) is Sign.PAID)
    text = Message("the status {name!r} does not say whether the goods have left", name=status.name)
    labels = {
        "waiting": Message("reserve the goods until a later file shows them as shipped"),
        "shipped": Message("subtract the goods, because they leave at once, as at a till"),
    }
    return status_question(status, text, labels)


def is_about_payment(heading: str) -> bool:
    return words_for("topic_payment").occurs_in(heading)


def is_about_shipping(heading: str) -> bool:
    return words_for("heading_shipping_status").matches(heading)
