"""The answers that a preview selects in advance. An unattended import never takes them."""

from __future__ import annotations

from typing import NamedTuple

from attrs import evolve

from distinv.layout import Layout
from distinv.model import Answer, Question


class Preselection(NamedTuple):
    """A question that stays on the screen, and the answer that the preview uses."""

    question: Question
    answer: Answer


def without_times_of(preselected: Preselection, layout: Layout) -> Layout:
    """Keep preselected dates out of a layout, because the next file may need "as of now"."""
    labels = preselected.answer.options.get("times", {})
    entries = {f"times.{label}" for label in labels}
    return evolve(
        layout,
        times={label: use for label, use in layout.times.items() if label not in labels},
        decided=tuple(entry for entry in layout.decided if entry not in entries),
    )
