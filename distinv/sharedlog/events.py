"""Requests from a relay to its log, and the resulting events. `worker.py` executes the requests."""

from collections.abc import Sequence

from distinv.core.events import LogEvent, LogRequest
from distinv.entry import SnapshotHead
from distinv.sharedlog.api import LogRecord
from distinv.sharedlog.records import Header


class FollowLog(LogRequest, frozen=True):
    """Request to connect and read records, reconnecting after every failure. Sent once."""


class WatchSettings(LogRequest, frozen=True):
    """Asks the worker to check the log service's settings periodically.

    This request is sent only once. The worker reports the results with `SettingsChecked`.
    """


class AppendRecord(LogRequest, frozen=True):
    """Request to append a record. Results in `Appended`, `AppendFailed` or `AppendRejected`."""

    payload: bytes


class SaveSnapshot(LogRequest, frozen=True):
    """Asks the worker to upload a snapshot of the store and then trim the log.

    The worker responds with `SnapshotSaved`.
    """

    after: SnapshotHead | None
    """The latest snapshot that this server knows of.

    The worker skips the upload if another server has already saved a newer snapshot.
    """


class Connected(LogEvent, frozen=True):
    header: Header | None
    """The log's header, or None if the log does not exist."""
    snapshot: SnapshotHead | None
    """The latest snapshot, if any."""
    warnings: Sequence[str]


class SettingsChecked(LogEvent, frozen=True):
    warnings: Sequence[str]


class Disconnected(LogEvent, frozen=True):
    problem: str
    unusable: SnapshotHead | None = None
    """The log's snapshot, if the problem is that this server cannot use it."""


class RecordsRead(LogEvent, frozen=True):
    records: Sequence[LogRecord]


class TailRead(LogEvent, frozen=True):
    """The last records of the log, read while the server waits for a snapshot."""

    records: Sequence[LogRecord]


class Appended(LogEvent, frozen=True):
    number: int
    """The record's index."""


class AppendFailed(LogEvent, frozen=True):
    """An append failed, but the record may still be in the log or arrive there later."""

    problem: str


class AppendRejected(LogEvent, frozen=True):
    """The service rejected the record as too large, so this append had no effect."""

    problem: str
    excess_bytes: int


class SnapshotSaved(LogEvent, frozen=True):
    head: SnapshotHead | None
    """The snapshot's head, or None if saving failed for the reason given in `problem`."""
    problem: str = ""


class SnapshotDiffers(LogEvent, frozen=True):
    """The snapshot in the log was not installed, because it conflicts with this server's
    history.
    """


class SignOff(LogEvent, frozen=True):
    """Tells the relay to stop accepting requests and to announce that its server is stopping."""
