"""Questions and refusals, read as a user reads them: each offers answers that make a claim."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum, auto
from typing import Any

from arrivals.tally import Goods

type Claim = Callable[[Goods], bool]


class Step(Enum):
    """An answer that is no option of the next attempt."""

    GIVE_UP = auto()
    WAIT_FIVE_MINUTES = auto()
    STATE_THE_TIME = auto()
    CORRECT_THE_TIME = auto()
    DATE_THE_DISPATCH = auto()


@dataclass
class Offer:
    claim: Claim
    action: Mapping[str, Any] | Step


@dataclass
class Obstacle:
    kind: str
    text: str
    offers: list[Offer] = field(default_factory=list)
    """The user takes the first whose claim is true."""


def always(goods: Goods) -> bool:
    return True


def is_entered(goods: Goods) -> bool:
    return goods.is_entered


def is_new(goods: Goods) -> bool:
    return not goods.is_entered


def is_second_pallet(goods: Goods) -> bool:
    return goods.is_second_pallet and not goods.is_entered


def is_counted(goods: Goods) -> bool:
    return bool(goods.counted)


def is_diverted(goods: Goods) -> bool:
    return goods.is_diverted


def arrived_before(time: datetime) -> Claim:
    return lambda goods: goods.arrived_at < time


def arrived_after(time: datetime) -> Claim:
    return lambda goods: goods.arrived_at >= time


def belongs_to(name: str) -> Claim:
    return lambda goods: name == (goods.record.name if goods.record else "none")


ALREADY_ENTERED = Offer(is_entered, Step.GIVE_UP)


_REASONS = {
    "are expected in": "record_needed",
    "has already brought": "note_is_booked",
    "Backorders at": "promised_at_destination",
    "If they came after it": "counted_since_arrival",
    "If not, give the present time": "counted_since_return",
    "would arrive before they left.": "arrives_before_dispatch",
    "would arrive before they left, and": "counted_before_dispatch",
    "Nothing is outstanding": "nothing_outstanding",
    "already received as a return": "return_was_received",
    "An import has already booked a return": "return_was_imported",
    "fewer units left to take back": "order_not_returnable",
}
"""The reason for a phrase of a message. Neither HTTP nor a file's rejected row states one."""


def of_refusal(text: str) -> Obstacle:
    """Read the message of an error. An answer is offered only if the message names it."""
    reason = next((reason for phrase, reason in _REASONS.items() if phrase in text), "unknown")
    offers = []

    def offer(advice: str, claim: Claim, action: Mapping[str, Any] | Step) -> None:
        if re.search(advice, text):
            offers.append(Offer(claim, action))

    happened = 'happened=True|"happened": true'
    match reason:
        case "record_needed":
            listed = text.partition("expected in ")[2].partition(". Say")[0].split(", ")
            for name in *listed, "none":
                offer(name, belongs_to(name), {"against": name})
        case "note_is_booked":
            offers.append(ALREADY_ENTERED)
            offer(happened, is_second_pallet, {"happened": True})
        case "promised_at_destination":
            offer(happened, is_diverted, {"happened": True})
        case "counted_since_arrival":
            offer(happened, is_counted, {"happened": True})
        case "counted_since_return":
            offer("repeat this in five minutes", is_counted, Step.WAIT_FIVE_MINUTES)
        case "arrives_before_dispatch" | "counted_before_dispatch":
            offer("Correct this time", always, Step.CORRECT_THE_TIME)
            offer("dispatch the goods again", always, Step.DATE_THE_DISPATCH)
        case "nothing_outstanding" | "order_not_returnable":
            offers.append(ALREADY_ENTERED)
        case "return_was_received" | "return_was_imported":
            offers.append(ALREADY_ENTERED)
    return Obstacle(reason, text, offers)


def of_count_question(text: str, answers: list[Mapping[str, Any]]) -> Obstacle:
    """Read the question of a call, given the options of its answers."""
    included, later = answers
    first = datetime.fromisoformat(str(included["occurred_at"]))
    offers = [Offer(arrived_before(first), included)]
    if last := re.search("and the count on (.*), state their time", text):
        last_count = datetime.fromisoformat(last[1]).astimezone()
        offers.append(Offer(arrived_before(last_count), Step.STATE_THE_TIME))
    return Obstacle("counted", text, [*offers, Offer(arrived_after(first), later)])


def of_import_question(kind: str, text: str, answers: list[Mapping[str, Any]]) -> Obstacle:
    offers = []
    for options in answers:
        if claim := _claim_of(kind, options):
            offers.append(Offer(claim, options))
    # These two questions are newer than the others of their kinds.
    if "received:" in str(answers):
        kind = "received_by_hand"
    elif kind == "against" and "names no such number" not in text:
        kind = "auto_is_unsure"
    return Obstacle(kind, text, offers)


def _claim_of(kind: str, options: Mapping[str, Any]) -> Claim | None:
    """Return the meaning that docs/reference/files.md gives an answer, if it can be true here."""
    value = next(iter(options.values()), "")
    if isinstance(value, Mapping):
        (value,) = value.values()
    if kind == "against":
        return belongs_to(value)
    if kind == "happened" or value == "extra":
        return always
    if kind == "moved" and value != "partly":
        return _arrived_in(value)
    if value in ("skip", "booked"):
        return is_entered
    if value in ("book", "yes", "receive"):
        return is_new
    return None


def _arrived_in(span: str) -> Claim:
    """Read an answer such as "after TIME, before TIME"."""
    claims = []
    for side, time in re.findall(r"(before|after) ([^,]+)", span):
        claim = arrived_before if side == "before" else arrived_after
        claims.append(claim(datetime.fromisoformat(time)))
    return lambda goods: all(claim(goods) for claim in claims)
