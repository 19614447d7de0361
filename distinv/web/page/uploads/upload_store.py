"""Uploaded files, which are kept between their preview and their booking.

The files have no name on disk, so the operating system frees them however the process ends.
"""

import secrets
from collections.abc import Hashable, Sequence
from datetime import UTC, datetime
from typing import Any, Literal
from zoneinfo import ZoneInfo

import anyio

from distinv.files.booking.jobs.importing import MOVEMENT_KINDS
from distinv.files.booking.stock.for_sale_lists import for_sale_of
from distinv.files.booking.time_checks import RECOUNT
from distinv.files.reading.layouts.doubts import ABOUT_ITEMS
from distinv.files.reading.rows.systems import known_for_sale
from distinv.files.reading.saved.review import LayoutReview
from distinv.files.reading.saved.saved_layouts import SavedLayouts
from distinv.import_options import ANY_RECORD
from distinv.import_report import ImportReport
from distinv.model import NO_RECORD, Answer, Question, UndoReport
from distinv.web.page.uploads.earlier_goods import EarlierGoods
from distinv.web.page.uploads.upload_layouts import LayoutChange
from distinv.web.temporary import StoredFile

UPLOADS_MAX = 200
UPLOADS_PER_VISITOR = 10
BYTES_MAX = 512 << 20
"""Maximum total size of the stored files."""
QUESTIONS_SHOWN = 30
PREVIEW_AGE_S = 3600
"""Time after its last change for which an upload that is not booked yet is kept."""
BOOKED_AGE_S = 12 * 3600
"""Time for which the result of a booking, and with it the Undo button, is kept."""


class UploadedFile:
    """A file and the state of its import."""

    def __init__(
        self,
        name: str,
        content: StoredFile,
        kind: dict[str, Any],
        layouts: SavedLayouts,
        **options: Any,
    ) -> None:
        """The `options` of `import_file` come with the file, and so outlast a `restart`."""
        self.id = secrets.token_hex(8)
        self.name = name
        self.location = ""
        """The visitor's chosen location, for the lines that name none."""
        self.asks_location = False
        """Whether the form's location was left open, so that `main` would be a guess."""
        self.occurred_at: datetime | None = None
        """The typed time, for the lines that state none."""
        self.reference = ""
        """The typed reference, for the lines that state none."""
        self.typed_time: dict[str, str] = {}
        """The form fields of `occurred_at`, which are in the browser's time zone."""
        self.has_happened = False
        """Whether "These movements have already happened" is ticked."""
        self.is_reported = False
        """Whether that tick applies to this kind of file and to these servers."""
        self.zone: ZoneInfo | None = None
        """The browser's time zone, in which both typed times and those in the file are read."""
        self.saved_s = 0
        """The file's modification time according to the browser, or 0."""
        self.has_blank_location = False
        """Whether the preview stopped at an empty cell in the file's column of locations."""
        self.uploaded_at = datetime.now(UTC)
        self.content: StoredFile | None = content
        """The file, until it is booked."""
        self.rejected: StoredFile | None = None
        """The rejected lines of the latest preview or booking."""
        self._layouts = layouts
        self._given_options = {"file_name": name, **options}
        self.restart(kind)
        self.layout_change: LayoutChange | None = None
        self.is_layout_lost = False
        """Whether the confirmed layout could not be saved, or not be withdrawn by Undo."""
        self.state: Literal["preview", "begun", "booked", "undone"] = "preview"
        self.revision = 0
        """Number of changes so far. A form acts only on the revision that it showed."""
        self.report: ImportReport | None = None
        self.questions: Sequence[Question] = ()
        self.earlier_goods: dict[int, EarlierGoods] = {}
        """The booked goods that the file may repeat, by the number of their question."""
        self.problem = ""
        """The reason why the file cannot be read."""
        self.was_booked_before = False
        """Whether the preview found an earlier import of the same file."""
        self.import_id: str | None = None
        """The id to book the file under, or None for the id derived from its content."""
        self.booked_after = 0
        """The last seq before the booking. Up to it, commands with the same id are not its own."""
        self.is_resumed = False
        self.has_sent = False
        """Whether a booking got as far as its commands. Until then, it can still ask questions."""
        self.undo: UndoReport | None = None
        self.can_undo_rest = False
        """Whether Undo has left units that it could take back as a shortfall."""
        self.lock = anyio.Lock()
        self.changed_s = anyio.current_time()

    def restart(self, kind: dict[str, Any]) -> None:
        """Forget all choices. `kind` holds the arguments `kind` and `count` of `import_file`."""
        options = kind | self._given_options
        if kind["kind"] not in ("receive", "expect"):
            options.pop("against", None)
        self.review = LayoutReview(options, self._layouts)
        self.is_location_preset = False
        """Whether the layout has `location` for this upload only."""
        self.is_further_goods = False
        """Whether the visitor has said that the same goods have moved a second time."""
        self.is_counted_on_shelf = False
        """Whether the visitor has typed counts into an export of what is for sale."""
        self.earlier_location = ""
        """The location of an earlier booking of this file, if another one was chosen."""
        self.displaced_location = ""
        """The chosen location, while `earlier_location` takes its place."""
        self.earlier_time: datetime | None = None
        """The time that was typed for an earlier booking of this file."""
        self.first_attempt_at: datetime | None = None
        """The time of a booking that an outage interrupted. It stands in for `occurred_at`."""
        self.follows_earlier_booking = False
        """Whether the location of an earlier booking has replaced the chosen one."""
        self.answered: list[tuple[Question, Answer]] = []
        self.counted_at: datetime | None = None
        """The time at which the visitor answered that the file's figures are true now."""

    def is_optional(self, question: Question) -> bool:
        """Return whether a question cannot change a quantity, and so needs no answer."""
        return question.kind in ABOUT_ITEMS

    def take_answer(self, question: Question, answer: Answer) -> None:
        """Apply an answer from the preview's form."""
        self.answered.append((question, answer))
        self.review.change(answer.options)

    @property
    def options(self) -> dict[str, Any]:
        arguments = self.review.arguments
        if self.is_counted_on_shelf:
            arguments = arguments | {"stock_figures": "shelf"}
        time = self.occurred_at or self.earlier_time
        if time is None or arguments["kind"] == "items":
            return arguments
        return arguments | {"occurred_at": time}

    @property
    def now(self) -> datetime | None:
        """The time that "now" means for the booking, if goods may have moved since."""
        if self.state == "preview":
            return None
        if self.review.options["kind"] == "orders":
            return None  # With a new time, an order that is archived could seem to be a new one.
        return self.counted_at or self.first_attempt_at

    @property
    def needs_recount(self) -> bool:
        return self.report is not None and RECOUNT in self.report.notes

    @property
    def has_movements(self) -> bool:
        return self.review.options["kind"] in MOVEMENT_KINDS

    @property
    def takes_reference(self) -> bool:
        """Whether the reference applies. Orders have their own, and other files move no stock."""
        layout = self.review.layout
        if layout is not None and for_sale_of(layout):
            return False  # Its figures get a reference by which later imports find them.
        return self.review.options["kind"] in ("receive", "expect", "adjust", "set")

    @property
    def is_usually_for_sale(self) -> bool:
        """Whether a stock list of this form gets the units of the waiting orders."""
        layout = self.review.layout
        if layout is None or layout.kind != "set":
            return False
        figures = self.review.options.get("stock_figures") or layout.stock_figures
        return figures == "for-sale" if figures else known_for_sale(layout) is not None

    @property
    def lacks_location(self) -> bool:
        """Whether neither the visitor nor the file has said where the goods are."""
        if self.has_blank_location:
            return True
        review = self.review
        if not self.asks_location or review.layout is None or review.layout.location:
            return False
        if review.options.get("against") not in (None, NO_RECORD, ANY_RECORD):
            return False  # The record has a location.
        if "location" not in review.roles or review.options["kind"] == "count":
            return False
        return not any(role == "location" or "@" in role for role in review.columns.values())

    @property
    def size(self) -> int:
        return sum([file.size for file in (self.content, self.rejected) if file])

    @property
    def is_expired(self) -> bool:
        age_s = PREVIEW_AGE_S if self.state == "preview" else BOOKED_AGE_S
        return anyio.current_time() - self.changed_s > age_s and not self.lock.locked()

    @property
    def is_booking(self) -> bool:
        return self.state == "begun" and self.lock.locked()

    def note_sending(self) -> None:
        self.has_sent = True

    def touch(self) -> None:
        self.revision += 1
        self.changed_s = anyio.current_time()


class UploadStore:
    """The uploads of all visitors, oldest first."""

    def __init__(self) -> None:
        self._owners: dict[UploadedFile, Hashable] = {}

    def of(self, owner: Hashable) -> list[UploadedFile]:
        """Return a visitor's uploads. This also deletes the expired uploads of all visitors."""
        for upload in list(self._owners):
            if upload.is_expired:
                self.remove(upload)
        return [upload for upload in self._owners if self._owners[upload] == owner]

    def add(self, owner: Hashable, upload: UploadedFile) -> bool:
        """Store an upload, and return whether there was room.

        The oldest uploads that can be spared are deleted to make room, but only if that suffices.
        """
        own = self.of(owner)
        spare = [old for old in self._owners if _can_spare(old, is_own=old in own)]
        kept = [*self._owners, upload]
        # The visitor's own limit comes first, so that one visitor cannot displace all the others.
        excess = max(0, len(own) + 1 - UPLOADS_PER_VISITOR)
        own_spare = [old for old in spare if old in own]
        for old in own_spare[:excess]:
            spare.remove(old)
            kept.remove(old)
        while _exceeds_limits(kept):
            if not spare:
                return False
            kept.remove(spare.pop(0))
        self._owners[upload] = owner
        self._owners = {stored: self._owners[stored] for stored in kept}
        return True

    def layout_changes(self) -> list[LayoutChange]:
        """Return the changes that the bookings of all visitors have made to their layouts."""
        return [upload.layout_change for upload in self._owners if upload.layout_change]

    def remove(self, upload: UploadedFile) -> None:
        self._owners.pop(upload, None)


def _can_spare(upload: UploadedFile, *, is_own: bool) -> bool:
    """Return whether an upload may be deleted for a new one, of the same visitor if `is_own`."""
    if upload.state == "begun":
        return False  # Completing an unfinished booking needs its id.
    if upload.lock.locked():
        return False  # A request is using it.
    return is_own or upload.state != "preview"  # Another visitor is still working on a preview.


def _exceeds_limits(uploads: Sequence[UploadedFile]) -> bool:
    return len(uploads) > UPLOADS_MAX or sum([upload.size for upload in uploads]) > BYTES_MAX
