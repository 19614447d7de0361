"""What a relay asks of its log, and what comes of it. `worker.py` carries the requests out."""

from __future__ import annotations

from collections.abc import Sequence

from distinv.core.events import LogEvent, LogRequest
from distinv.entry import SnapshotHead
from distinv.sharedlog.api import LogRecord
from distinv.sharedlog.records import Header


class FollowLog(LogRequest, frozen=True):
    """Connect and read, again after every failure. Asked once."""


class WatchSettings(LogRequest, frozen=True):
    """Look at the service's settings now and then: `SettingsChecked`. Asked once."""


class AppendRecord(LogRequest, frozen=True):
    """Answered by `Appended`, `AppendFailed` or `AppendRefused`."""

    payload: bytes


class SaveSnapshot(LogRequest, frozen=True):
    """Leave a copy of the store with the log, and trim the log. Answered by `SnapshotSaved`."""

    after: SnapshotHead | None
    """Nothing is saved if another server has saved one since this."""


class Connected(LogEvent, frozen=True):
    header: Header | None
    """None: there is no log."""
    snapshot: SnapshotHead | None
    """The latest one."""
    warnings: Sequence[str]


class SettingsChecked(LogEvent, frozen=True):
    warnings: Sequence[str]


class Disconnected(LogEvent, frozen=True):
    problem: str


class RecordsRead(LogEvent, frozen=True):
    records: Sequence[LogRecord]


class TailRead(LogEvent, frozen=True):
    """The last records, which this server cannot apply: it lacks earlier ones."""

    records: Sequence[LogRecord]


class Appended(LogEvent, frozen=True):
    number: int
    """The record's index."""


class AppendFailed(LogEvent, frozen=True):
    """The record may be in the log all the same, or get there later."""

    problem: str


class AppendRefused(LogEvent, frozen=True):
    """The record is too large for the service. This append has had no effect."""

    problem: str
    excess_bytes: int


class SnapshotSaved(LogEvent, frozen=True):
    head: SnapshotHead | None
    """None: it has failed, and `problem` says why."""
    problem: str = ""


class SnapshotDiffers(LogEvent, frozen=True):
    """The log's snapshot is of another history than the store, and is not installed."""


class SignOff(LogEvent, frozen=True):
    """The server is about to stop: take nothing more, and tell the others."""
