"""SVG primitives for diagrams."""

from math import hypot
from typing import Any, NamedTuple, TypeAlias
from xml.etree import ElementTree as ET

INK = "#1a1a1a"
GREY = "#6b6b6b"
RED = "#b00020"

Point: TypeAlias = tuple[float, float]


class Stroke(NamedTuple):
    colour: str
    width: float = 1.5
    dashes: str = ""


def add(parent: ET.Element, tag: str, **attributes: Any) -> ET.Element:
    """Append an element, rounding its numeric attributes to a tenth of a pixel."""
    texts = {
        name: value if isinstance(value, str) else f"{value:.1f}".removesuffix(".0")
        for name, value in attributes.items()
    }
    return ET.SubElement(parent, tag, texts)


def line(parent: ET.Element, start: Point, end: Point, stroke: Stroke) -> None:
    (x1, y1), (x2, y2) = start, end
    drawn = add(parent, "line", x1=x1, y1=y1, x2=x2, y2=y2, stroke=stroke.colour)
    drawn.set("stroke-width", f"{stroke.width:g}")
    if stroke.dashes:
        drawn.set("stroke-dasharray", stroke.dashes)


def arrow(parent: ET.Element, start: Point, end: Point, stroke: Stroke) -> None:
    """Draw an arrow.

    The arrowhead is a polygon, not an SVG marker. Markers need ids, and the ids would clash if a
    page contained two diagrams.
    """
    along, down = end[0] - start[0], end[1] - start[1]
    length = hypot(along, down) or 1
    along, down = along / length, down / length
    neck = end[0] - 7 * along, end[1] - 7 * down
    line(parent, start, neck, stroke)
    corners = (
        end,
        (neck[0] - 3.5 * down, neck[1] + 3.5 * along),
        (neck[0] + 3.5 * down, neck[1] - 3.5 * along),
    )
    points = " ".join(f"{x:.1f},{y:.1f}" for x, y in corners)
    add(parent, "polygon", points=points, fill=stroke.colour)


def cross(parent: ET.Element, x: float, y: float) -> None:
    for side in (4, -4):
        line(parent, (x - 4, y - side), (x + 4, y + side), Stroke(RED, 2))


def text(
    parent: ET.Element,
    x: float,
    y: float,
    words: str,
    *,
    size: int = 11,
    anchor: str = "",
    fill: str = INK,
    weight: str = "",
) -> ET.Element:
    element = add(parent, "text", x=x, y=y, fill=fill)
    element.set("font-size", str(size))
    if anchor:
        element.set("text-anchor", anchor)
    if weight:
        element.set("font-weight", weight)
    element.text = printable(words)
    return element


def printable(words: str) -> str:
    """Replace unprintable characters, because XML does not allow all of them."""
    return "".join(char if char.isprintable() else "\N{REPLACEMENT CHARACTER}" for char in words)
