"""Tell an import's batches from other commands with keys such as `shop:2`.

If all rows of a batch have their own notes, only its key names the import. Another program can use
such a key too, and an undo must not take its goods. The only evidence is whether the command could
follow the import's previous batch.
"""

from typing import Literal, NamedTuple, TypeAlias

from distinv.api.history.commands import PastCommand
from distinv.config import SECOND
from distinv.files.booking.history.marks import BatchId, names_import

_FULL_ROWS = 100
"""A batch of this size may have been full, since long notes and skipped lines leave fewer rows."""
_NEAR_BATCHES = 4
"""Batches are sent several at a time, so they can arrive out of order by this many numbers."""
_SKIPPED_BATCHES_MAX = 100
"""A larger gap would mean that 50,000 consecutive lines were skipped."""
_PAUSE_US = 60 * SECOND
"""An import pauses for longer only if it is interrupted."""

Origin: TypeAlias = Literal["import", "unsure", "other"]
"""The probable sender of a command: the import, another program, or either of them."""


class BatchOutline(NamedTuple):
    """The facts by which a command is compared with a batch, without keeping its lines."""

    seq: int
    time_us: int
    actor: str
    number: int
    """The number in its key, or 0 if it has none."""
    kinds: frozenset[int]
    lines: int
    units: int
    """The rows of one item may be added up, so a single line of 500 units can be a full batch."""
    has_own_notes: bool

    @classmethod
    def of(cls, batch: BatchId, command: PastCommand) -> BatchOutline:
        operations = command.operations
        return cls(
            command.seq,
            command.time_us,
            command.actor,
            number=int(batch.number or 0),
            kinds=frozenset(effect.kind for effect in operations),
            lines=sum(len(effect.lines) or 1 for effect in operations),
            units=sum(abs(line.delta) for effect in operations for line in effect.lines),
            has_own_notes=not all(
                names_import(effect.about.note, batch.import_id) for effect in operations
            ),
        )


def origin_of(command: BatchOutline, batch: BatchOutline) -> Origin:
    """Judge who sent a command whose notes do not name the import, given one of the real batches.

    A skipped line or a resumed run can explain one oddity, so it takes two to rule the import out.
    """
    if command.kinds.isdisjoint(batch.kinds):
        return "other"  # One file does not both receive goods and set levels, for example.
    distance = abs(command.number - batch.number)
    if distance > _SKIPPED_BATCHES_MAX:
        return "other"
    is_near = distance <= _NEAR_BATCHES
    earlier = min(batch, command, key=lambda outline: outline.number)
    # A full batch makes a further one likely, even from another client or after a pause.
    if is_near and earlier.lines >= _FULL_ROWS:
        return "import"
    # Normally, only the last batch of a file is small, so nothing should follow it. It is also odd
    # if the import's rows had no notes in one batch, but all have one in this command.
    follows_last_batch = max(earlier.lines, earlier.units) < _FULL_ROWS
    is_sent_apart = command.actor != batch.actor or abs(command.time_us - batch.time_us) > _PAUSE_US
    oddities = sum([follows_last_batch, is_sent_apart, not is_near, not batch.has_own_notes])
    if oddities > 1:
        return "other"
    return "unsure" if oddities else "import"
