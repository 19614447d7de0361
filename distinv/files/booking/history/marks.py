"""Write and read the marks by which the importer recognizes its own commands in the history.

A command has no field for an import's facts, so they share the note with the user's text:

    gift wrap (dated 1.3.2026; paid); import 5d41402abc4b2a76
    gift wrap (document key=2026-03-01 version=9f86d081); import 5d41402abc4b2a76
    order changed; import 5d41402abc4b2a76
    (unlisted items: BAG, TIP) (dated 1.3.2026); import 5d41402abc4b2a76

No other module reads a note, and two rules keep the user's text from counting as a fact:

1. The idempotency key says who sent a command. The note and the reference of a command that the
   importer did not send mean nothing. Only a `set` import without an id has no keys, and so
   do the commands with the reasons `CREATED` and `NAMED`.
2. Each fact has a fixed place in the note. A text that would be read as a fact is put in quotes.

Facts can be added, but never changed, because the ledgers of earlier releases have them. Up to
release 1.1, there was no `document`. A row's own note replaced the mark of a numbered batch, and up
to 2.0 it still did so in a list. The first operation of each batch now has the mark.
"""

import os
import re
from collections.abc import Sequence
from functools import lru_cache
from hashlib import sha256
from sys import intern
from typing import NamedTuple
from urllib.parse import quote, unquote

from attrs import frozen

from distinv.api.history.commands import PastCommand, PastEffect
from distinv.api.history.movements import LedgerMovement, OwnDate
from distinv.api.history.names import LISTED_SHORTFALL, UNDO_REFERENCE, Kind
from distinv.api.history.names import ORDER_KEY as ORDER_KEY
from distinv.api.history.names import UNNUMBERED as UNNUMBERED
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.rules import LIMITS

_SHARE_KEY = "distinv:share:"
"""Start of the key that replaces a command's own in all but the last of its partitions."""
COUNTED_SINCE = "counted since"
"""The note of an undo's reversals that move no stock, because a later count has replaced it."""
SPLIT = "split"
"""The reason of the no-op which uses a batch's key to record that it is sent in parts."""
CREATED = "created_by_import"
"""The reason with which a list creates its missing items and locations before its batches."""
NAMED = "named_by_import"
"""The reason with which a list records that it knows items by name; see `name_records`."""
_UNDO_KEY = "undo-import/"
_BATCH_KEY = re.compile(r"(?P<import_id>.+):(?P<number>[0-9]+[ab]*)", re.DOTALL)
_RANDOM_ID = re.compile(r"[0-9a-f]{16}")
_UNCHOSEN_ID = re.compile(r"[0-9a-f]{16}(~[0-9]+)?")
_NOTE = re.compile(r"(?:(?P<text>.*); )?import (?P<import_id>.{1,128})", re.DOTALL)
_GENERATED_ID = re.compile(r"(?:^|; )import [0-9a-f]{16}(~[0-9]+)?\Z")
_DOCUMENT = re.compile(
    r"(?:^| )\(document(?P<fields>(?: [a-z_]+=[^ ()]+)+)\)"
    r"(?=(?: \(dated [^()]+\))?(?:; import |\Z))"
)
_INTEGER = re.compile(r"[0-9]{1,19}")
_DAY = re.compile(r"(?:^| )\(dated (?P<day>[^()]+)\)\Z")
_UNLISTED = re.compile(r"(?:^| )\(unlisted items: (?P<skus>[^()]+)\)\Z")
_UNLISTED_CHARS = 1_200
"""The room for the SKUs in a note, which leaves enough for the day, the file and the id."""
_NAME_CHARS = 60
_QUOTED_NAME_CHARS = 200
_AMENDED = "order changed"
_CANCELLED = "order cancelled"
_SEPARATOR = "; import "
_ESCAPED_SEPARATOR = ";\\ import "
"""Stands for `_SEPARATOR` within an id, which is the user's text too."""
_IMPORTED = frozenset(
    [
        Kind.PUT_ITEM,
        Kind.SET_THRESHOLDS,
        Kind.RECEIVE,
        Kind.ADJUST,
        Kind.SET_ON_HAND,
        Kind.SHIP,
        Kind.RECORD_COUNT,
    ]
)
"""The kinds of operation that a numbered batch can contain."""


def imported_kind(kind: str, delta: int) -> str:
    """Return the kind of import behind a ledger entry. A shipment arrives as a transfer."""
    return "receive" if kind == "transfer" and delta > 0 else kind


def undo_reference(import_id: str) -> str:
    """Return the reference of an undo's commands, by which a later import finds them."""
    return UNDO_REFERENCE + import_id


def undone_key(import_id: str) -> str:
    """Return the key that marks an `items` import as undone. The other undo keys extend it."""
    return _UNDO_KEY + sha256(import_id.encode()).hexdigest()[:32]


def note_of_import(import_id: str) -> str:
    """Return the note of a numbered batch's operations, unless their rows have their own."""
    return f"import {import_id}"


def without_generated_id(note: str) -> str:
    """Return a note for display. An id that the user chose means something, and so stays."""
    return _GENERATED_ID.sub("", _DOCUMENT.sub("", note).removeprefix("; ").lstrip(" "))


def is_generated_undo_reference(reference: str) -> bool:
    """Return whether a reference looks like an undo's, with an id that no user chose."""
    return re.fullmatch(UNDO_REFERENCE + _UNCHOSEN_ID.pattern, reference) is not None


def looks_marked(note: str) -> bool:
    """Return whether a note has the form of a mark. Only its `CommandOrigin` can confirm that.

    This test needs no query, so it saves looking up the sender of most bookings by hand.
    """
    return _NOTE.fullmatch(note) is not None


class FileMark(NamedTuple):
    """The file that a row comes from. Imports into partitions record none."""

    name: str | None = None
    """The name without its folder, as `recorded_name` returns it."""
    replaces: str | None = None
    """The id of the import that was undone to make way for this one."""
    documents: int | None = None
    """The number of documents in the file. A list is one, and orders do not state it."""
    has_more: bool = False
    """Whether another batch follows the row's own."""


NO_FILE = FileMark()


def recorded_name(name: str) -> str:
    """Return the end of a file's name, as far as a note has room for it."""
    name = os.fsencode(name[-_NAME_CHARS:]).decode(errors="replace")
    while len(quote(name, safe="")) > _QUOTED_NAME_CHARS:
        name = name[1:]
    return name


class DocumentMark(NamedTuple):
    """The document that a row belongs to, such as a delivery note. See `booking.documents`."""

    source: str = ""
    key: str = ""
    """The day of the document, if it has one. Its number is the entry's reference."""
    version: str = ""
    """A hash of the document's rows, as the file had them."""
    origin: str = ""
    """The id of the import that first booked the document, if this row changes or completes it."""
    since_us: int | None = None
    """The earliest time at which the goods may have moved, or None if their time is exact."""
    recorded_units: int | None = None
    """For an entry of 0 units, the returned or cancelled units that were to add no stock."""
    stage: str = ""
    """For the sale of an order, "left" if its file has shown that the goods were shipped."""
    file: FileMark = NO_FILE
    against: str = ""
    """For a delivery, the purchase order or shipment that it has settled."""
    dated_us: int | None = None
    """A time on the row's own date, by which reports count it. It is booked at a later one."""

    def written(self) -> str:
        """Return the part of a note that states these facts, or "" if there are none."""
        facts = self._asdict() | {
            "file": self.file.name,
            "replaces": self.file.replaces,
            "documents": self.file.documents,
            "more": "yes" if self.file.has_more else None,
        }
        stated = [(name, value) for name, value in facts.items() if value not in ("", None)]
        fields = "".join([f" {name}={quote(str(value), safe='')}" for name, value in stated])
        return f" (document{fields})" if fields else ""


NO_DOCUMENT = DocumentMark()


def _read_document(fields: str) -> DocumentMark:
    values = dict(field.split("=", 1) for field in fields.split())

    def integer(name: str) -> int | None:
        return int(values[name]) if _INTEGER.fullmatch(values.get(name, "")) else None

    file = FileMark(
        name=unquote(values.get("file", "")) or None,
        replaces=unquote(values.get("replaces", "")) or None,
        documents=integer("documents"),
        has_more="more" in values,
    )
    return DocumentMark(
        source=unquote(values.get("source", "")),
        key=unquote(values.get("key", "")),
        version=values.get("version", ""),
        origin=unquote(values.get("origin", "")),
        since_us=integer("since_us"),
        recorded_units=integer("recorded_units"),
        stage=values.get("stage", ""),
        file=file,
        against=unquote(values.get("against", "")),
        dated_us=integer("dated_us"),
    )


@frozen
class ImportMark:
    """The facts that an import records about one of its operations."""

    import_id: str
    day: str = ""
    """The day of the order according to the file."""
    is_amendment: bool = False
    """Whether the operation changes the lines of an order that was already booked."""
    is_cancellation: bool = False
    """Whether the operation only records that an unsold order was cancelled."""
    dated_text: str = ""
    """The text from which `day` was read. Up to release 0.4, all of it could be a row's note."""
    unlisted: tuple[str, ...] = ()
    """The SKUs whose lines were left out of the order, because they were not items."""
    document: DocumentMark = NO_DOCUMENT
    text: str = ""
    """The row's own note, in a mark that has been read."""

    def note(self, text: str = "") -> str:
        """Return the note for a movement, with as much of the row's text as fits."""
        named = note_of_import(self.import_id.replace(_SEPARATOR, _ESCAPED_SEPARATOR))
        facts = self.document.written() + (f" (dated {self.day})" if self.day else "")
        if self.is_amendment:
            text = _AMENDED
        elif self.is_cancellation:
            text = _CANCELLED
        else:  # The texts above are recognized only if they stand alone.
            facts = _unlisted_fact(self.unlisted) + facts
            text = _kept_apart(text, room=LIMITS.note_chars - len(f"{facts}; {named}"))
        if facts:
            text = (text + facts).lstrip()
        return f"{text}; {named}" if text else named


NO_MARK = ImportMark("")
"""The facts of an operation that no import has sent."""


def _unlisted_fact(skus: Sequence[str]) -> str:
    """Return the part of a note that lists these SKUs, as far as they fit."""
    listed = ", ".join([re.sub("[%(),;]", lambda found: quote(found[0]), sku) for sku in skus])
    if len(listed) > _UNLISTED_CHARS:
        listed = listed[:_UNLISTED_CHARS].rpartition(", ")[0]
    return f" (unlisted items: {listed})" if listed else ""


def _kept_apart(text: str, room: int) -> str:
    """Shorten a user's text to `room` characters, and quote it if it would be read as a fact."""
    text = text[:room]
    has_fact = any(fact.search(text) for fact in (_DAY, _UNLISTED, _DOCUMENT))
    if has_fact or text.strip() in (_AMENDED, _CANCELLED):
        return f'"{text[: room - 2]}"'
    return text


@lru_cache(1_024)
def read_mark(note: str, *, is_return: bool = False) -> ImportMark:
    """Read a note that `ImportMark.note` has written. Orders share their strings to save memory."""
    found = _NOTE.fullmatch(note)
    if found is None:
        return NO_MARK
    text = found["text"] or ""
    day = ""
    if dated := _DAY.search(text):
        day = dated["day"]
        text = text[: dated.start()]
    document = NO_DOCUMENT
    for stated in _DOCUMENT.finditer(text):
        if stated.end() == len(text):
            document = _read_document(stated["fields"])
            text = text[: stated.start()]
    unlisted = _UNLISTED.search(text)
    return ImportMark(
        intern(found["import_id"].replace(_ESCAPED_SEPARATOR, _SEPARATOR)),
        intern(day),
        # Releases up to 0.4 did not quote the user's text, but never amended by a return either.
        is_amendment=text == _AMENDED and not is_return,
        is_cancellation=text == _CANCELLED,
        dated_text=intern(found["text"]) if day else "",
        unlisted=tuple(map(unquote, unlisted["skus"].split(", "))) if unlisted else (),
        document=document,
        text=text,
    )


def names_import(note: str, import_id: str) -> bool:
    """Return whether the note of a numbered batch's operation has the mark of this import."""
    if note == note_of_import(import_id):
        return True
    mark = read_mark(note)
    return mark.import_id == import_id and mark.document != NO_DOCUMENT


class BatchId(NamedTuple):
    """The place of a command in an import."""

    import_id: str
    number: str
    """The batch's part of its key, or "" if its key has no number."""
    is_marked: bool
    """Whether a note names the import. Up to release 2.0, the rows' own notes could replace it."""

    @property
    def is_proven(self) -> bool:
        """Whether an import has sent the command. A till may use keys such as `shop:1041` too."""
        return self.is_marked or _UNCHOSEN_ID.fullmatch(self.import_id) is not None


def import_undone_by(command: PastCommand) -> str:
    """Return the id of the import that the command undoes, or "" if no undo has sent it."""
    if not command.key.startswith(_UNDO_KEY) or not command.operations:
        return ""
    references = [effect.about.reference for effect in command.operations]
    # A backorder that an undo restores has the reference of its order.
    own = next((each for each in references if each.startswith(UNDO_REFERENCE)), references[0])
    return own.removeprefix(UNDO_REFERENCE)


def catalog_step_of(command: PastCommand, import_id: str) -> str:
    """Return `CREATED` or `NAMED` if the import sent the command for that reason, or ""."""
    about = command.effects[0].about if command.effects else Metadata()
    if about.reason in (CREATED, NAMED) and about.note == note_of_import(import_id):
        return about.reason
    return ""


def batch_of(command: PastCommand) -> BatchId | None:
    """Return the command's place in an import, or None if no import can have sent it."""
    operations = command.operations
    if not operations:
        return None
    if command.key.startswith(ORDER_KEY):
        return BatchId(read_mark(operations[0].about.note).import_id, "", is_marked=True)
    # Every operation of a batch has a note: the import's, or that of its row.
    if not all(effect.about.note for effect in operations):
        return None
    if not command.key:
        return _unkeyed_batch(operations)
    found = _BATCH_KEY.fullmatch(command.key)
    if found is None:
        return None
    is_marked = any(names_import(effect.about.note, found["import_id"]) for effect in operations)
    if not is_marked and not _has_form_of_batch(operations):
        return None  # Other programs use keys such as `order:17` too.
    return BatchId(found["import_id"], found["number"], is_marked)


def sender_of(command: PastCommand) -> CommandOrigin:
    """Reduce the command to the little that is needed to read its ledger entries."""
    batch = batch_of(command)
    return CommandOrigin(
        import_id=intern(batch.import_id) if batch and batch.import_id else None,
        # A share's key hides the command's own, so there the form of the note must do.
        writes_marks=command.key.startswith((ORDER_KEY, _SHARE_KEY)),
        undone_import=import_undone_by(command),
    )


def add_own_dates(command: PastCommand, movements: Sequence[LedgerMovement]) -> None:
    """Give each imported movement the date of its row, if it was booked at a later time."""
    sender = None
    for movement in movements:
        note = movement.effect.about.note
        # The arrival of a shipment must not precede its dispatch, whose time is unknown here.
        if "dated_us=" not in note or movement.effect.kind == Kind.TRANSFER:
            continue
        sender = sender or sender_of(command)
        document = read_mark(note).document
        if document.dated_us and document.since_us and sender.has_signed(note):
            movement.own_date = OwnDate(document.dated_us, document.since_us)


def _has_form_of_batch(operations: Sequence[PastEffect]) -> bool:
    """Return whether an import could have sent these operations as one numbered batch.

    This keeps an undo away from a transfer, for example, whose key happens to be `ID:2`.
    """
    kinds = {effect.kind for effect in operations}
    if Kind.SHIP not in kinds:
        return kinds <= _IMPORTED
    # Releases before 0.3 numbered orders too, and sent each as a batch of its own.
    references = {effect.about.reference for effect in operations}
    return kinds == {Kind.SHIP} and len(references) == 1


def is_listed_shortfall(effect: PastEffect) -> bool:
    """Return whether an effect books the negative figure of a level that a list has set to 0."""
    return effect.kind == Kind.ADJUST and effect.about.reason == LISTED_SHORTFALL


def _unkeyed_batch(operations: Sequence[PastEffect]) -> BatchId | None:
    """Recognize a `set` import without keys, by the random id in its notes."""
    if any(each.kind != Kind.SET_ON_HAND and not is_listed_shortfall(each) for each in operations):
        return None
    for effect in operations:
        import_id = read_mark(effect.about.note).import_id
        if _RANDOM_ID.fullmatch(import_id) and names_import(effect.about.note, import_id):
            return BatchId(import_id, "", is_marked=True)
    return None


@frozen
class CommandOrigin:
    """The origin of a command according to its key. The default is a booking by hand."""

    import_id: str | None = None
    writes_marks: bool = False
    """Whether each note ends in a mark. In a numbered batch, a row's note is only the user's."""
    undone_import: str = ""
    """The id of the import that the command undoes, if an undo has sent it."""

    def mark_of(self, about: Metadata, *, is_sale: bool) -> ImportMark:
        """Return the importer's facts about one of the command's operations."""
        # Only the notes of orders hold facts. In a numbered batch, a note is the user's text, so
        # only the id from the key counts.
        if self.writes_marks and about.note:
            return read_mark(about.note, is_return=not is_sale and about.reason == "returned")
        return ImportMark(self.import_id) if self.import_id else NO_MARK

    def has_signed(self, note: str) -> bool:
        """Return whether an import has written its own id into this note of the command.

        That is better proof than a key such as `order:17`, which other programs use too.
        """
        if self.writes_marks:
            return looks_marked(note)
        return self.import_id is not None and names_import(note, self.import_id)

    def is_undoing(self, about: Metadata) -> bool:
        """Return whether an effect is an undo's own, and not one that the servers have added."""
        return bool(self.undone_import) and about.reference == undo_reference(self.undone_import)
