"""Requests from a relay to its log, and the resulting events. `worker.py` executes the requests."""

from __future__ import annotations

from collections.abc import Sequence

from distinv.core.events import LogEvent, LogRequest
from distinv.entry import SnapshotHead
from distinv.sharedlog.api import LogRecord
from distinv.sharedlog.records import Header


class FollowLog(LogRequest, frozen=True):
    """Request to connect and read records, reconnecting after every failure. Sent once."""


class WatchSettings(LogRequest, frozen=True):
    """Request to check the service's settings periodically and emit `SettingsChecked`.

    Sent once.
    """


class AppendRecord(LogRequest, frozen=True):
    """Request to append a record. Results in `Appended`, `AppendFailed` or `AppendRejected`."""

    payload: bytes


class SaveSnapshot(LogRequest, frozen=True):
    """Request to upload a snapshot of the store and trim the log. Results in `SnapshotSaved`."""

    after: SnapshotHead | None
    """The latest known snapshot.

    If another server has since saved a newer one, nothing is saved.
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


class RecordsRead(LogEvent, frozen=True):
    records: Sequence[LogRecord]


class TailRead(LogEvent, frozen=True):
    """The last records of the log, which this server cannot apply because it lacks earlier ones."""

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
    """The log's snapshot was not installed, because its history conflicts with the store's."""


class SignOff(LogEvent, frozen=True):
    """The server is about to stop, so it must accept no more requests and notify its peers."""
