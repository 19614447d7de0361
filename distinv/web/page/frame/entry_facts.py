"""The time, the reference and the note of a ledger entry, as a shop's staff should read them."""

from datetime import datetime

from distinv.api.history.names import CORRECTION, COUNT, LISTED_SHORTFALL, RETURNED
from distinv.api.till_references import is_of_till
from distinv.files.booking.history.marks import (
    SPLIT,
    UNNUMBERED,
    is_generated_undo_reference,
    looks_marked,
    read_mark,
    without_generated_id,
)
from distinv.files.booking.history.rebookings import is_rebooking
from distinv.inventory.protocol.reasons import LOSS, meaning_of
from distinv.model import TRANSIT, LedgerEntry
from distinv.till.records import NOTE_PREFIX
from distinv.web.page.frame.language import Language

_OTHER_LOSS = "write-off"
"""The reason of Scan's choice "Other". A plain correction has the reason "other"."""


def happened_at(entry: LedgerEntry) -> datetime:
    """Return when the goods moved or were counted. Only a fast clock states a later time."""
    return min(entry.counted_at or entry.occurred_at or entry.at, entry.at)


def shown_reference(reference: str | None, _: Language) -> str:
    if reference and is_generated_undo_reference(reference):
        return _("Undone import")
    if is_rebooking(reference):
        return _("Moved before a count")
    return "" if reference == UNNUMBERED else reference or ""


def shown_location(name: str, _: Language) -> str:
    return _("In transit") if name == TRANSIT else name


def is_write_off(kind: str, reason: str | None) -> bool:
    """Return whether a removal of goods has one of the reasons that Scan offers for a write-off."""
    return kind == "adjust" and (
        reason == _OTHER_LOSS or meaning_of(reason or "") in (LOSS, RETURNED)
    )


def shown_reason(entry: LedgerEntry, _: Language) -> str:
    """Return why goods were written off or adjusted, or "" if the kind of movement says it all."""
    known = {
        "damaged": _("Damaged"),
        "unpacked": _("Unpacked"),
        "expired": _("Out of date"),
        "shrinkage": _("Lost or stolen"),
        "own use": _("Own use"),
        "delivery corrected": _("Delivery corrected"),
    }
    reason = entry.reason.lower()
    if reason in known:
        return known[reason]
    if entry.kind not in ("adjust", "ship") or (entry.kind, reason) == ("ship", "other"):
        return ""  # The latter is a shipment without a reason.
    if reason in ("sold", CORRECTION, COUNT, LISTED_SHORTFALL, SPLIT):
        return ""
    if reason == RETURNED:
        return _("Back to the supplier") if entry.delta < 0 else _("Returned")
    if reason in ("other", _OTHER_LOSS):
        return _("Other")
    return entry.reason


def typed_note(entry: LedgerEntry) -> str:
    """Return only the user's text. An import may add its mark to just one of its rows."""
    note = entry.note or ""
    return read_mark(note).text if looks_marked(note) else note


def shown_note(entry: LedgerEntry) -> str:
    """Return the note without the hashes by which tills and imports recognize their bookings."""
    note = entry.note or ""
    if is_of_till(entry.reference) and note.startswith(NOTE_PREFIX):
        return ""
    return without_generated_id(note)
