"""Rejection messages in the wording of the first release.

Needed by: log entries of protocol 1, which every release up to 1.1 can have written.

Protocol 1 stores formatted messages in the replicated state, so they must be identical on every
server. Never change these templates.
"""

from distinv.inventory.protocol.outcomes import CodedRejection, TextRejection
from distinv.inventory.protocol.rejections import Reason, message_of

_TEMPLATES: dict[int, str] = {
    Reason.NOT_SELLABLE: "Nothing is sold from {!r}.",
    Reason.LEVEL_OVERFLOW: "{!r} at {!r} would exceed 63 bits.",
    Reason.UNIT_IS_FIXED: "The unit and scale of {!r} are fixed while there is stock.",
    Reason.LOCATIONS_FULL: "There are {} locations already.",
    Reason.DEFAULT_LOCATION: "The location {!r} stays.",
    Reason.SCALE_CHANGED: "{!r} had another scale when it was counted: count it again.",
    Reason.RELEASES_TOO_MUCH: "{} lines of reservations would be released: release some before.",
    Reason.TOO_MUCH_WORK: "The command does more than one may: make several of it.",
    Reason.KEYS_FULL: "{} keys are remembered already.",
    Reason.KEY_REUSED: "The key {!r} was used for something else at seq {}.",
    Reason.NO_OPERATION: "A command has at least one operation.",
    Reason.NO_LINE: "A command has at least one line.",
    Reason.KEY_TEXT: "An idempotency key is text of at most {} characters, not {}.",
    Reason.KEY_OF_SESSION: "An idempotency key may not look like a session's key.",
    Reason.REASON_TEXT: "A reason is text of at most {} characters, not {}.",
    Reason.REFERENCE_TEXT: "A reference is text of at most {} characters, not {}.",
    Reason.NOTE_TEXT: "A note is text of at most {} characters, not {}.",
    Reason.SKU: "A sku is text of 1 to {} characters, not {}.",
    Reason.LOCATION: "A location is text of 1 to {} characters, not {}.",
    Reason.QUANTITY: "A quantity is an int from 1 to {}, not {}.",
    Reason.DELTA: "A delta is an int other than 0, at most {} up or down, not {}.",
    Reason.LEVEL: "A level is an int from 0 to 2**63 - 1, not {}.",
    Reason.VERSION: "A version is an int of 0 or more, not {}.",
    Reason.TRANSFER_LINE: "The lines of a transfer name no location of their own.",
    Reason.COUNT_LINE: "The lines of a stocktake name no location of their own.",
    Reason.NAME_TEXT: "A name is text of at most {} characters, not {}.",
    Reason.UNIT_TEXT: "A unit is text of at most {} characters, not {}.",
    Reason.NO_UNIT: "A unit has a name, such as each or kg.",
    Reason.SCALE: "A scale is an int from 0 to {}.",
    Reason.ATTRIBUTE_NAME: "An attribute's name is text of at most {} characters, not {}.",
    Reason.ATTRIBUTE_TEXT: "An attribute is text of at most {} characters, not {}.",
    Reason.TTL: "A reservation is held for more than 0 and at most {} seconds.",
    Reason.RESERVATION_NUMBER: "A reservation is named by its number, an int from 1 on, not {}.",
    Reason.COUNT_NUMBER: "A stocktake is named by its number, an int from 1 on, not {}.",
    Reason.SEQ_NUMBER: "What is reversed is named by its number, an int from 1 on, not {}.",
}
"""The templates that differ from those in `rejections`."""


def with_original_message(rejection: CodedRejection) -> TextRejection:
    message = message_of(rejection.reason, rejection.values)
    if message and rejection.reason in _TEMPLATES:
        message = _TEMPLATES[rejection.reason].format(*rejection.values)
    return TextRejection(
        rejection.seq,
        rejection.time_us,
        rejection.code,
        message,
        rejection.detail,
        rejection.operation,
    )
