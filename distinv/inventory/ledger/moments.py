"""Conversion of the seq or time in a query to a position in the history."""

import re
from collections.abc import Sequence

from distinv.errors import InvalidRequest, lost_seq
from distinv.inventory.ledger.ledger_blocks import LAST_SEQ
from distinv.inventory.protocol.queries import Moment, Pin
from distinv.inventory.state.numbering import SkippedRange, is_lost
from distinv.inventory.state.tables import Tables
from distinv.model import datetime_of

_COMPACT_DATE = re.compile(r"(20\d\d)(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])(\d\d){0,3}")


def check_not_a_date(seq: int, last_seq: int, skipped_ranges: Sequence[SkippedRange]) -> None:
    """Raise InvalidRequest for a number such as 20261025, unless the history has that seq."""
    # A listing may start at the next seq. A restore skips so many seqs that a date can be below
    # `last_seq`, and yet be no seq of this history.
    if (seq > last_seq + 1 or is_lost(skipped_ranges, seq)) and (
        day := _COMPACT_DATE.fullmatch(str(seq))
    ):
        raise InvalidRequest(f"There is no seq {seq}. Write a date as {day[1]}-{day[2]}-{day[3]}.")


def pin_of(
    tables: Tables,
    at: Moment,
    last_seq: int,
    skipped_ranges: Sequence[SkippedRange],
    pins: Sequence[Pin] = (),
) -> Pin:
    """Return the position of a moment, or the position that a cursor has pinned in `pins`.

    The tables must be written. Raises InvalidRequest if the history does not include the position.
    """
    # A cursor has one pin for each partition.
    if len(pins) > 1:
        raise InvalidRequest("`after` is a cursor of a partitioned inventory.")
    horizon = tables.ledger.horizon
    # A cursor's pin takes precedence over the time, so that all pages show the same position.
    if at.is_time and not pins:
        is_archived = horizon.seq > 0 and at.value < horizon.time_us
        # Seq 0 is before the horizon, so the check below rejects an archived time.
        pin = Pin(0, 0) if is_archived else _last_row_at(tables, at.value, last_seq)
    else:
        pin = pins[0] if pins else Pin(at.value, 0)
    if pin.seq < horizon.seq:
        when = datetime_of(horizon.time_us).isoformat()
        raise InvalidRequest(
            f"The history before seq {horizon.seq} ({when}) has been archived. Choose that seq or "
            "a later one, or read earlier entries from the archive with `distinv ledger --file`."
        )
    if is_lost(skipped_ranges, pin.seq):
        raise InvalidRequest(lost_seq(pin.seq))
    if pin.seq > last_seq:
        raise InvalidRequest(f"Seq {pin.seq} does not exist yet. The latest seq is {last_seq}.")
    return pin


def _last_row_at(tables: Tables, time_us: int, last_seq: int) -> Pin:
    """Return the position of the last history row whose time is at most `time_us`."""
    ledger = tables.ledger
    seq = max(ledger.horizon.seq, ledger.reader.first_seq_at(time_us + 1, last_seq) - 1)
    if time_us >= (salvage := tables.database.state.salvage).time_us:
        seq = max(seq, salvage.seq)
    # Expiries can also follow the rejected commands before the next ledger row.
    following = next(ledger.reader.rows(seq + 1), (LAST_SEQ,))[0]
    expiries = tables.database.expiries.scan((seq,), (following - 1,), reverse=True)
    return next((Pin(*row[:2]) for row in expiries if row[2] <= time_us), Pin(seq, 0))
