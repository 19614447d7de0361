"""Draws a comparison of elections as bar charts, with a column for each loss rate."""

from collections.abc import Callable, Sequence
from typing import NamedTuple
from xml.etree import ElementTree as ET

from distinv.testing.simulator.comparison import Row
from distinv.testing.simulator.pictures.shapes import GREY, Stroke, add, line, text

_COLOURS = ("#00579c", "#e08a3c", "#2e8b57", "#7a1fa2", "#b00020", "#6b6b6b")
_MARGIN = 20
_BAR_WIDTH = 26
_BAR_HEIGHT_MAX = 100
_GROUP_GAP = 14
_CHART_HEIGHT = 190
_LEGEND_LINE = 18
_WIDTH_MIN = 360


class _Measure(NamedTuple):
    title: str
    of: Callable[[Row], float]


_MEASURES = (
    _Measure("Plugin messages per election (mean)", lambda row: row.plugin_messages),
    _Measure("Duration in ms (90th percentile)", lambda row: row.p90_ms),
)


class Plot:
    def __init__(self, rows: Sequence[Row]) -> None:
        self._rows = rows
        self._elections = list(dict.fromkeys(row.election for row in rows))
        self._sizes = sorted({row.voters for row in rows})
        self._losses = sorted({row.loss for row in rows})
        self._group_width = len(self._elections) * _BAR_WIDTH + 2 * _GROUP_GAP
        self._panel_width = len(self._sizes) * self._group_width

    def paint(self) -> str:
        """Return the SVG document."""
        top = _MARGIN + len(self._elections) * _LEGEND_LINE
        width = max(_WIDTH_MIN, _MARGIN + len(self._losses) * (self._panel_width + _MARGIN))
        height = top + len(_MEASURES) * _CHART_HEIGHT
        svg = ET.Element("svg", xmlns="http://www.w3.org/2000/svg", role="img")
        svg.attrib.update(viewBox=f"0 0 {width} {height}", width=str(width), height=str(height))
        svg.set("font-family", "Helvetica, Arial, sans-serif")
        add(svg, "title").text = "Elections after a crash of the leader"
        add(svg, "rect", width="100%", height="100%", fill="#ffffff", stroke="#c8c8c8", rx=6)
        for number, election in enumerate(self._elections):
            y = _MARGIN + number * _LEGEND_LINE
            add(svg, "rect", x=_MARGIN, y=y - 6, width=12, height=12, fill=self._colour(election))
            text(svg, _MARGIN + 18, y + 4, election, size=12)
        for number, measure in enumerate(_MEASURES):
            self._paint_chart(svg, measure, top + number * _CHART_HEIGHT)
        ET.indent(svg, " ")
        return ET.tostring(svg, encoding="unicode") + "\n"

    def _colour(self, election: str) -> str:
        return _COLOURS[self._elections.index(election) % len(_COLOURS)]

    def _left_of(self, loss: float, voters: int) -> int:
        panel = _MARGIN + self._losses.index(loss) * (self._panel_width + _MARGIN)
        return panel + self._sizes.index(voters) * self._group_width

    def _paint_chart(self, svg: ET.Element, measure: _Measure, top: int) -> None:
        text(svg, _MARGIN, top + 16, measure.title, size=13, weight="bold")
        base = top + 40 + _BAR_HEIGHT_MAX
        for loss in self._losses:
            self._paint_axis(svg, loss, base)
        highest = max(map(measure.of, self._rows)) or 1
        for row in self._rows:
            value = measure.of(row)
            height = _BAR_HEIGHT_MAX * value / highest
            x = self._left_of(row.loss, row.voters) + _GROUP_GAP
            x += self._elections.index(row.election) * _BAR_WIDTH
            colour = self._colour(row.election)
            add(svg, "rect", x=x, y=base - height, width=_BAR_WIDTH, height=height, fill=colour)
            text(svg, x + _BAR_WIDTH / 2, base - height - 4, f"{value:.0f}", anchor="middle")

    def _paint_axis(self, svg: ET.Element, loss: float, base: int) -> None:
        left = self._left_of(loss, self._sizes[0])
        line(svg, (left, base), (left + self._panel_width, base), Stroke(GREY, 1))
        for voters in self._sizes:
            middle = self._left_of(loss, voters) + self._group_width / 2
            text(svg, middle, base + 15, f"{voters} voters", anchor="middle", fill=GREY)
        middle = left + self._panel_width / 2
        text(svg, middle, base + 33, f"{100 * loss:g} % loss", size=12, anchor="middle")
