"""Diagram layout, in which time runs downwards and each server has a vertical timeline.

Time is not to scale, because an election takes 2 ms while the silence before it takes 300 ms.
Consecutive events are drawn one below the other, and a long idle period becomes a gap labeled with
its duration.
"""

from collections.abc import Iterable, Mapping, Sequence
from math import log2
from textwrap import wrap

from attrs import define, field, frozen

from distinv.testing.simulator.pictures.marks import Mark

AXIS = 58
"""Width of the time axis column."""
MARGIN = 14
LINE = 17
"""Height of a line of text, including its frame."""
GAP = 30
"""Height of the gap that represents an idle period."""
GAP_FROM_US = 15_000
NAMES = 32
NAMES_EVERY = 900
_CHARACTER = 6.1
"""Mean character width at a font size of 11 pixels, slightly more than most fonts need."""


def width_of(text: str) -> float:
    return len(text) * _CHARACTER


@frozen
class Row:
    """A diagram row, which represents one point in time.

    Incoming arrows end at its top edge, and outgoing arrows start at its bottom edge.
    """

    top: float
    bottom: float


@frozen
class Gap:
    """A period in which nothing is drawn."""

    y: float
    since_us: int
    until_us: int


@define
class DiagramGeometry:
    """Positions of the diagram's elements, in pixels from the top left corner."""

    hosts: Sequence[str]
    spacing: float = 0
    rows: dict[int, Row] = field(factory=dict)
    gaps: list[Gap] = field(factory=list)
    names: list[float] = field(factory=list)
    """Y coordinates at which the server names are printed: the top, the bottom and once per
    screen.
    """
    bottom: float = 0

    def __attrs_post_init__(self) -> None:
        self.spacing = max(116, 580 // len(self.hosts))

    @property
    def width(self) -> float:
        return AXIS + self.spacing * len(self.hosts) + MARGIN

    def x(self, host: str) -> float:
        return AXIS + self.spacing * (self.hosts.index(host) + 0.5)

    def lines_of(self, text: str) -> list[str]:
        """Wrap the text to the width of all timelines."""
        return wrap(text, int((self.width - AXIS - 2 * MARGIN) / _CHARACTER))

    def place(self, instants: Iterable[int], marks: Mapping[int, Sequence[Mark]], y: float) -> None:
        """Assign a row of the diagram to each point in time. The server names go at height `y`,
        above the rows.
        """
        self.names = [y]
        y += NAMES
        before: int | None = None
        for at_us in sorted(set(instants)):
            if before is not None:
                passed_us = at_us - before
                if passed_us >= GAP_FROM_US:
                    self.gaps.append(Gap(y + GAP / 2 + 6, before, at_us))
                    y += GAP + 12
                    if y - self.names[-1] > NAMES_EVERY:
                        self.names.append(y)
                        y += NAMES
                else:
                    y += 9 + 5 * log2(1 + passed_us / 100)
            height = self._height_of(marks.get(at_us, ()))
            self.rows[at_us] = Row(y, y + height)
            y += height
            before = at_us
        self.bottom = y + MARGIN
        self.names.append(self.bottom)

    def _height_of(self, marks: Sequence[Mark]) -> int:
        across = sum(len(self.lines_of(mark.text)) for mark in marks if not mark.host)
        hosts = [mark.host for mark in marks if mark.host]
        return LINE * (across + max(map(hosts.count, hosts), default=0))


@define
class Labels:
    """Tracks the space taken by labels, to prevent overlaps."""

    _taken: list[tuple[float, float, float, float]] = field(factory=list)

    def take(self, x: float, y: float, width: float, height: float) -> bool:
        """Reserve a box centered at (x, y) if it is free, and return whether it was."""
        frame = x - width / 2, y - height / 2, x + width / 2, y + height / 2
        for left, top, right, bottom in self._taken:
            if frame[0] < right and left < frame[2] and frame[1] < bottom and top < frame[3]:
                return False
        self._taken.append(frame)
        return True
