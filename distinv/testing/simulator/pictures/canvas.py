"""Rendering of a diagram as SVG 1.1, without scripts, embedded fonts or links.

Each server state has its own color and shape, and each kind of message has its own color and line
style, so the diagram is readable in black and white. An opaque background keeps it readable on any
page.
"""

from collections import defaultdict
from collections.abc import Sequence
from textwrap import wrap
from xml.etree import ElementTree as ET

from distinv.testing.simulator.pictures import shapes
from distinv.testing.simulator.pictures.arrows import ELECTION, HEARTBEAT, LOG, VOTE, Arrow
from distinv.testing.simulator.pictures.layout import (
    AXIS,
    GAP,
    LINE,
    MARGIN,
    DiagramGeometry,
    Labels,
    width_of,
)
from distinv.testing.simulator.pictures.marks import Mark
from distinv.testing.simulator.pictures.recording import Recording, State, Window
from distinv.testing.simulator.pictures.shapes import GREY, INK, RED

BAR = 6
"""Half the width of a server's timeline."""
LATE_US = 15_000
"""How far an arrow may extend past the end of the time window. Longer arrows are cut off."""


ARROWS = {
    ELECTION: shapes.Stroke("#7a1fa2", 1.6, "7 3"),
    VOTE: shapes.Stroke("#b34700"),
    LOG: shapes.Stroke("#00579c", 2.4),
    HEARTBEAT: shapes.Stroke(GREY, 1.2, "2 3"),
}
ARROW_MEANINGS = {
    ELECTION: "election (nomination)",
    VOTE: "voting",
    LOG: "log entries",
    HEARTBEAT: "heartbeat",
}
STATES = {
    "follower": "follows",
    "candidate": "is a candidate",
    "leader": "leads",
    "down": "is down",
    "paused": "is paused",
    "cut off": "is partitioned",
}
TONES = {"leader": "#00579c", "candidate": "#b34700", "down": RED, "commit": "#1b6e3c"}


def style_of(state: State) -> tuple[str, bool]:
    """Return the `STATES` key for a server's timeline, and whether the server is partitioned."""
    if state.is_paused:
        return "paused", state.is_cut_off
    role = "follower" if state.role in ("blank", "starting") else state.role
    return role, state.is_cut_off


class Canvas:
    def __init__(
        self, recording: Recording, window: Window, arrows: Sequence[Arrow], marks: Sequence[Mark]
    ) -> None:
        self._recording = recording
        self._window = window
        self._arrows = arrows
        self._marks: dict[int, list[Mark]] = defaultdict(list)
        for mark in marks:
            self._marks[mark.at_us].append(mark)
        names = recording.names
        self._layout = DiagramGeometry(
            sorted(names, key=lambda host: (len(names[host]), names[host]))
        )
        self._labels = Labels()
        self._drawn_labels: set[tuple[str, int, bool, str]] = set()
        """The labels drawn so far, to avoid drawing the same label twice."""
        self._root = ET.Element("svg")

    def paint(self, title: str, footnote: str) -> str:
        """Return the complete SVG document."""
        layout = self._layout
        layout.place(self._instants(), self._marks, self._paint_heading(title) + 12)
        self._paint_gaps()
        for host in layout.hosts:
            self._paint_line(host)
        for y in layout.names:
            self._paint_names(y)
        self._paint_times()
        across, under, over = (ET.SubElement(self._root, "g") for _ in range(3))
        for at_us in self._marks:
            self._paint_marks(across, over, at_us)
        for arrow in self._arrows:
            self._paint_arrow(under, over, arrow)
        bottom = layout.bottom + 24
        for line in wrap(footnote, int((layout.width - 2 * MARGIN) / 5.4)):
            bottom += 14
            shapes.text(self._root, MARGIN, bottom, line, size=10, fill=GREY)
        return self._finish(title, bottom + MARGIN)

    def _instants(self) -> list[int]:
        """Return all times at which something is drawn."""
        window = self._window
        found = [window.since_us, window.until_us, *self._marks]
        for arrow in self._arrows:
            found.append(arrow.datagram.sent_us)
            arrived_us = arrow.datagram.arrived_us
            if arrived_us is not None and arrived_us <= window.until_us + LATE_US:
                found.append(arrived_us)
        for host in self._layout.hosts:
            found += [at_us for at_us, _ in self._styles(host) if window.holds(at_us)]
        return found

    def _styles(self, host: str) -> list[tuple[int, tuple[str, bool]]]:
        """Return the (start time, style) segments of a server's timeline."""
        found = [(0, style_of(State()))]
        for change in self._recording.changes:
            if change.host == host and style_of(change.state) != found[-1][1]:
                found.append((change.at_us, style_of(change.state)))
        return found

    def _finish(self, title: str, height: float) -> str:
        root, width = self._root, self._layout.width
        root.attrib.update(
            xmlns="http://www.w3.org/2000/svg",
            version="1.1",
            role="img",
            viewBox=f"0 0 {width:.0f} {height:.0f}",
            width=f"{width:.0f}",
            height=f"{height:.0f}",
        )
        root.set("font-family", "Helvetica, Arial, sans-serif")
        head = ET.Element("title")
        head.text = shapes.printable(title)
        description = ET.Element("desc")
        description.text = self._description()
        ground = ET.Element(
            "rect", width="100%", height="100%", fill="#ffffff", stroke="#c8c8c8", rx="6"
        )
        root[:0] = [head, description, ground]
        ET.indent(root, " ")
        return ET.tostring(root, "unicode") + "\n"

    def _description(self) -> str:
        """Return a text description of the diagram, for screen readers."""
        sentences = []
        for at_us, marks in sorted(self._marks.items()):
            for mark in marks:
                who = f"{self._recording.names[mark.host]} " if mark.host else ""
                sentences.append(f"{at_us / 1e6:.4f} s: {who}{mark.text}.")
        return shapes.printable(" ".join(sentences))

    # --- heading, legend and axis -------------------------------------------------------------

    def _paint_heading(self, title: str) -> float:
        width, y = self._layout.width - 2 * MARGIN, 8.0
        for line in wrap(title, int(width / 7.2)):
            y += 17
            shapes.text(self._root, MARGIN, y, line, size=13, weight="bold")
        y += 16
        shapes.text(self._root, MARGIN, y, "Time runs downwards and is not to scale.", size=11)
        x = float(MARGIN)
        y += 18
        styles = self._styles_shown()
        for state, meaning in STATES.items():
            if state in styles:
                x, y = self._legend(x, y, meaning, state=state)
        x, y = float(MARGIN), y + 17
        kinds = {arrow.kind for arrow in self._arrows}
        for kind, meaning in ARROW_MEANINGS.items():
            if kind in kinds:
                x, y = self._legend(x, y, meaning, kind=kind)
        if any(arrow.datagram.arrived_us is None for arrow in self._arrows):
            x, y = self._legend(x, y, "lost")
        return y

    def _styles_shown(self) -> set[str]:
        """Return the `STATES` keys that appear in the diagram."""
        shown: set[str] = set()
        for host in self._layout.hosts:
            styles = self._styles(host)
            begins = max(at_us for at_us, _ in styles if at_us <= self._window.since_us)
            for at_us, (style, is_cut_off) in styles:
                if begins <= at_us <= self._window.until_us:
                    shown |= {style, "cut off"} if is_cut_off else {style}
        return shown

    def _legend(
        self, x: float, y: float, meaning: str, *, state: str = "", kind: str = ""
    ) -> tuple[float, float]:
        """Draw one legend entry, wrapping to the next line if necessary."""
        sample = 14 if state else 30
        width = sample + 5 + width_of(meaning)
        if x > MARGIN and x + width > self._layout.width - MARGIN:
            x, y = float(MARGIN), y + 17
        if state == "cut off":
            self._bar(self._root, x + BAR, y - 10, y + 2, "follower", is_cut_off=True)
        elif state:
            self._bar(self._root, x + BAR, y - 10, y + 2, state)
        elif kind:
            shapes.arrow(self._root, (x, y - 4), (x + sample, y - 4), ARROWS[kind])
        else:
            shapes.line(self._root, (x, y - 4), (x + 20, y - 4), shapes.Stroke(GREY))
            shapes.cross(self._root, x + 20, y - 4)
        shapes.text(self._root, x + sample + 5, y, meaning, size=11)
        return x + width + 14, y

    def _paint_names(self, y: float) -> None:
        layout, names = self._layout, self._recording.names
        for host in layout.hosts:
            x, width = layout.x(host), min(layout.spacing - 8, 96)
            shapes.add(
                self._root, "rect", x=x - width / 2, y=y, width=width, height=20, rx=3, fill=INK
            )
            shapes.text(self._root, x, y + 14, names[host], anchor="middle", fill="#ffffff")

    def _paint_times(self) -> None:
        free_from, before = 0.0, ""
        for at_us, row in sorted(self._layout.rows.items()):
            text = f"{at_us / 1e6:.4f}"
            if row.top >= free_from and text != before:
                free_from, before = row.top + 13, text
                shapes.text(
                    self._root, AXIS - 10, row.top + 4, text, size=10, anchor="end", fill=GREY
                )

    def _paint_gaps(self) -> None:
        layout = self._layout
        for gap in layout.gaps:
            top, width = gap.y - GAP / 2, layout.width - AXIS - MARGIN
            shapes.add(self._root, "rect", x=AXIS, y=top, width=width, height=GAP, fill="#ececec")
            middle = AXIS + layout.spacing * (1 if len(layout.hosts) > 1 else 0.8)
            passed_ms = (gap.until_us - gap.since_us) / 1_000
            texts = [f"{passed_ms:,.0f} ms later"]
            committed = self._committed(gap.until_us - 1) - self._committed(gap.since_us)
            if committed:
                texts.append(f"{committed} commit{'s' if committed > 1 else ''}")
            y = gap.y + 4 - 6 * (len(texts) - 1)
            for text in texts:
                shapes.text(self._root, middle, y, text, size=10, anchor="middle")
                y += 12

    def _committed(self, at_us: int) -> int:
        """Return the highest index that any server knew to be committed at `at_us`."""
        return max((index for at, _, index in self._recording.commits if at <= at_us), default=0)

    # --- server timelines ---------------------------------------------------------------------

    def _paint_line(self, host: str) -> None:
        layout, window = self._layout, self._window
        x, y = layout.x(host), layout.names[0] + LINE / 2
        before = style_of(State())
        for at_us, style in self._styles(host):
            if at_us > window.until_us:
                break
            if at_us >= window.since_us:
                row = layout.rows[at_us]
                # If this instant has a mark, the mark covers the point where the style changes.
                until = min(row.top + LINE / 2, row.bottom)
                self._bar(self._root, x, y, until, *before)
                y = until
            before = style
        self._bar(self._root, x, y, layout.bottom, *before)

    def _bar(
        self,
        parent: ET.Element,
        x: float,
        top: float,
        bottom: float,
        style: str,
        is_cut_off: bool = False,
    ) -> None:
        """Draw a segment of a server's timeline in one style."""
        if bottom <= top:
            return
        if style == "down":
            shapes.line(parent, (x, top), (x, bottom), shapes.Stroke("#9a9a9a", 1, "1 4"))
            return
        fill = {"leader": "#00579c", "paused": "#d0d0d0"}.get(style, "#ffffff")
        shapes.add(
            parent,
            "rect",
            x=x - BAR,
            y=top,
            width=2 * BAR,
            height=bottom - top,
            fill=fill,
            stroke=INK,
        )
        if style == "candidate":
            shapes.line(parent, (x, top), (x, bottom), shapes.Stroke("#e08a3c", 2 * BAR - 1, "3 3"))
        if style == "paused":
            shapes.line(parent, (x, top), (x, bottom), shapes.Stroke(INK, 2, "2 6"))
        if is_cut_off:
            for side in (x - BAR - 4, x + BAR + 4):
                shapes.line(parent, (side, top), (side, bottom), shapes.Stroke(RED, 1.6, "5 3"))

    # --- marks --------------------------------------------------------------------------------

    def _paint_marks(self, across: ET.Element, parent: ET.Element, at_us: int) -> None:
        layout = self._layout
        y = layout.rows[at_us].top
        for mark in self._marks[at_us]:
            if not mark.host:
                for line in layout.lines_of(mark.text):
                    self._paint_across(across, line, y)
                    y += LINE
        below: dict[str, float] = defaultdict(lambda: y)
        for mark in self._marks[at_us]:
            if mark.host:
                self._paint_mark(parent, mark, below[mark.host])
                below[mark.host] += LINE

    def _paint_across(self, parent: ET.Element, text: str, y: float) -> None:
        layout = self._layout
        width = layout.width - AXIS - MARGIN
        shapes.add(parent, "rect", x=AXIS, y=y, width=width, height=LINE, fill="#fff3c4")
        shapes.text(parent, AXIS + 6, y + 12, text)
        self._labels.take(AXIS + width / 2, y + LINE / 2, width, LINE)

    def _paint_mark(self, parent: ET.Element, mark: Mark, y: float) -> None:
        x, width = self._layout.x(mark.host), width_of(mark.text) + 8
        colour = TONES.get(mark.tone, INK)
        fill, ink = (colour, "#ffffff") if mark.tone in ("leader", "down") else ("#ffffff", colour)
        shapes.add(
            parent,
            "rect",
            x=x - width / 2,
            y=y + 1,
            width=width,
            height=LINE - 2,
            rx=7 if mark.tone == "commit" else 2,
            fill=fill,
            stroke=colour,
        )
        shapes.text(parent, x, y + 12.5, mark.text, anchor="middle", fill=ink)
        self._labels.take(x, y + LINE / 2, width, LINE)

    # --- arrows -------------------------------------------------------------------------------

    def _paint_arrow(self, under: ET.Element, over: ET.Element, arrow: Arrow) -> None:
        layout, datagram = self._layout, arrow.datagram
        group = ET.SubElement(under, "g")
        ET.SubElement(group, "title").text = self._tooltip(arrow)
        left, right = layout.x(datagram.source), layout.x(datagram.target)
        side = BAR if right > left else -BAR
        start = (left + side, layout.rows[datagram.sent_us].bottom)
        stroke = ARROWS[arrow.kind]
        row = None if datagram.arrived_us is None else layout.rows.get(datagram.arrived_us)
        if row is not None:
            end = (right - side, row.top)
            shapes.arrow(group, start, end, stroke)
        else:  # The datagram is lost, or arrives after the end of the diagram.
            short = self._layout.spacing * 0.35
            end = (right - short if right > left else right + short, start[1] + 9)
            shapes.line(group, start, end, stroke)
            if datagram.arrived_us is None:
                shapes.cross(group, *end)
        self._paint_label(over, arrow, start, end)

    def _paint_label(
        self, parent: ET.Element, arrow: Arrow, start: tuple[float, float], end: tuple[float, float]
    ) -> None:
        """Draw an arrow's label between two timelines, if there is room for it."""
        spacing, datagram = self._layout.spacing, arrow.datagram
        text, width = arrow.label, width_of(arrow.label) * 0.95
        key = datagram.source, datagram.sent_us, end[0] > start[0], text
        if key in self._drawn_labels:
            return
        (x, y), length = start, abs(end[0] - start[0])
        places = max(1, round(length / spacing))
        for place in range(places):
            part = (
                min((place + 0.5) * spacing - BAR, length * 0.55 if places == 1 else length)
                / length
            )
            middle, middle_y = x + (end[0] - x) * part, y + (end[1] - y) * part
            for offset in (-7, 8):
                if self._labels.take(middle, middle_y + offset, width, 10):
                    self._drawn_labels.add(key)
                    at, fill = (middle, middle_y + offset + 3.5), ARROWS[arrow.kind].colour
                    halo = shapes.text(parent, *at, text, size=10, anchor="middle", fill="#ffffff")
                    halo.set("stroke", "#ffffff")
                    halo.set("stroke-width", "3")
                    shapes.text(parent, *at, text, size=10, anchor="middle", fill=fill)
                    return

    def _tooltip(self, arrow: Arrow) -> str:
        datagram, names = arrow.datagram, self._recording.names
        way = f"{names[datagram.source]} to {names[datagram.target]}: {arrow.label}"
        sent = f"sent {datagram.sent_us / 1e6:.6f} s"
        if datagram.arrived_us is None:
            return shapes.printable(f"{way}; {sent}, lost")
        took_ms = (datagram.arrived_us - datagram.sent_us) / 1_000
        return shapes.printable(f"{way}; {sent}, arrives {took_ms:.3f} ms later")
