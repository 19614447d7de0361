"""The order of counts and events in the reference model, as far as the store can know it."""

from collections.abc import Sequence
from enum import Enum, auto

from distinv.testing.reference.quantities import LevelKey
from distinv.testing.reference.rejections import Rejection
from distinv.testing.reference.state import State
from distinv.testing.reference.timeline import Booking, Count, Event, Instant


class Seen(Enum):
    """Whether a count already contains an event."""

    YES = auto()
    NO = auto()
    UNCERTAIN = auto()


def has_seen(state: State, key: LevelKey, count: Count | None, event: Event) -> Seen:
    """Return whether a count contains an event, which must then not be added to it."""
    if event.count is not None:
        return Seen.YES  # Another count moves no goods, so there is nothing to add.
    if count is None:
        return Seen.NO
    # The event may have several possible instants, and the count's command may have counted the
    # level in several operations. The answer is certain only if all combinations agree.
    steps = state.count_steps.get((key, count.seq), [-1])
    answers = {_is_before(instant, count, step) for instant in event.instants for step in steps}
    if len(answers) > 1:
        return Seen.UNCERTAIN
    if False in answers:
        return Seen.NO
    return Seen.YES


def _is_before(instant: Instant, count: Count, step: int) -> bool:
    """Return whether an instant precedes a count that the operation at `step` entered."""
    if (instant.time_us, instant.seq) == count.when and instant.count_step < count.step:
        return True  # This is the instant of an earlier count in the same command.
    was_entered_before = (instant.seq, instant.step) < (count.seq, step)
    if was_entered_before:
        return instant.time_us <= count.time_us
    # A movement that was entered after the count precedes it only if it can be late.
    return instant.is_late and instant.time_us < count.time_us


def readable(state: State, event: Event) -> Event:
    """Return an event as the store knows it.

    A correction has the time of its mistake. Once the mistake is archived, the store knows only
    that it happened between the beginning of time and the entry of the correction.
    """
    for correction in event.corrects:
        if correction.mistake_seq > state.archived_to:
            continue
        if correction.has_counts:
            raise Rejection("rejected")  # The store cannot tell which counts were withdrawn.
        beginning = Instant(time_us=0, seq=0, step=0, is_late=True)
        return Event(event.delta, (beginning, correction.entered))
    return event


def happened_after(state: State, count: Count, bookings: Sequence[Booking]) -> bool:
    """Return whether the store can be sure that these bookings were all entered before a count."""
    if not bookings:
        return True
    newest = bookings[-1].time_us, bookings[-1].seq
    # An archived booking is only known to be no newer than the end of the archive.
    end_of_archive = state.archived_to_us, state.archived_to
    return max(newest, end_of_archive) < count.when
