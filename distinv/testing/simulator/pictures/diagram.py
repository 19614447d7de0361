"""Choice of the time window and level of detail for `distinv simulate --diagram`.

`arrows.py` and `marks.py` select what to draw, `layout.py` positions it, and `canvas.py` renders
it.
"""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from distinv.errors import ConfigError
from distinv.testing.simulator.pictures.arrows import (
    ENTRIES,
    HEARTBEATS,
    Choice,
    choose,
    decode_all,
)
from distinv.testing.simulator.pictures.canvas import Canvas
from distinv.testing.simulator.pictures.decoding import Decoder
from distinv.testing.simulator.pictures.marks import Mark, marks_of
from distinv.testing.simulator.pictures.recording import Recording, Window

ARROWS_MAX = 300
DEFAULT_ITEMS_MAX = 90
"""Number of arrows and annotations to draw if the user has not chosen a time window."""
BEFORE_US = 10_000
"""How long before the event of interest the diagram starts."""


class Picture(NamedTuple):
    svg: str
    window: Window
    arrows: int


def draw(recording: Recording, title: str, window: Window | None, *, failed: bool) -> Picture:
    """Draw the part of the run within `window`.

    Without a window, a short run is drawn in full. For a long run, the diagram shows:

    - the end, if the run failed
    - the first leader failure, if the run passed
    - the beginning, if the run passed and no leader failed

    Raise ConfigError if the window contains too many messages or starts after the end of the run.
    """
    world = recording.world
    decoded = decode_all(recording, Decoder(world.seals, world.config.limits.message_bytes))
    choice = choose(decoded, recording, every_entry=False)
    marks = marks_of(recording, choice.entries)
    if window is None:
        window = _choose_window(recording, choice, marks, failed=failed)
    else:
        window = Window(window.since_us, min(window.until_us, recording.ended_us))
        _check(window, recording, choice)
    whole = choose(decoded, recording, every_entry=True)
    if len(_sent_in(window, whole)) <= DEFAULT_ITEMS_MAX // 2:
        choice, marks = whole, marks_of(recording, whole.entries)
    arrows = [each for each in choice.arrows if window.holds(each.datagram.sent_us)]
    canvas = Canvas(recording, window, arrows, [mark for mark in marks if window.holds(mark.at_us)])
    return Picture(canvas.paint(title, _left_out(window, choice)), window, len(arrows))


def _sent_in(window: Window, choice: Choice) -> list[int]:
    times = [arrow.datagram.sent_us for arrow in choice.arrows]
    return [at_us for at_us in times if window.holds(at_us)]


def _choose_window(
    recording: Recording, choice: Choice, marks: Sequence[Mark], *, failed: bool
) -> Window:
    ended_us = recording.ended_us
    drawn = [arrow.datagram.sent_us for arrow in choice.arrows] + [mark.at_us for mark in marks]
    drawn.sort()
    if len(drawn) <= DEFAULT_ITEMS_MAX:
        return Window(0, ended_us)
    if failed:
        return Window(drawn[-DEFAULT_ITEMS_MAX], ended_us)
    begins = _loss_of_a_leader(recording)
    since_us = 0 if begins is None else max(0, begins - BEFORE_US)
    following = [at_us for at_us in drawn if at_us >= since_us]
    until_us = ended_us if len(following) <= DEFAULT_ITEMS_MAX else following[DEFAULT_ITEMS_MAX] - 1
    return Window(since_us, until_us)


def _loss_of_a_leader(recording: Recording) -> int | None:
    """Return the first time at which the cluster lost a leader, or None if it never did.

    A leader is lost when it crashes, pauses, is partitioned or steps down.
    """
    leading: set[str] = set()
    for at_us, host, state in recording.changes:
        if state.role == "leader" and not state.is_paused and not state.is_cut_off:
            leading.add(host)
        elif host in leading:
            return at_us
    return None


def _check(window: Window, recording: Recording, choice: Choice) -> None:
    ended_us = recording.ended_us
    if window.since_us >= ended_us:
        raise ConfigError(f"the run ends after {ended_us / 1e6:.3f} s; choose an earlier window")
    sent = _sent_in(window, choice)
    if len(sent) > ARROWS_MAX:
        until_us = sent[ARROWS_MAX] - 1
        raise ConfigError(
            f"the window {window} contains {len(sent)} messages, but at most {ARROWS_MAX} can be "
            "drawn; choose a shorter window, such as --window "
            f"{window.since_us / 1e6:g}:{until_us // 1_000 / 1_000:g}"
        )


def _left_out(window: Window, choice: Choice) -> str:
    counted = Counter(each.what for each in choice.left_out if window.holds(each.sent_us))
    parts = [f"{what} ({counted[what]:,})" for what in (ENTRIES, HEARTBEATS) if counted[what]]
    return f"Not drawn: {', '.join([*parts, 'announcements', 'clients'])}."
