"""The names and barcodes that a preview reads in advance. An unattended import never does."""

from __future__ import annotations

from distinv.files.doubts import UNUSED_BARCODES, UNUSED_NAMES
from distinv.files.reviewing.preselection import Preselection
from distinv.import_report import ImportReport


def likely_details(report: ImportReport) -> list[Preselection]:
    """Return the answers that give the items names and barcodes. None depends on another."""
    return [
        Preselection(doubt, doubt.answers[0])
        for doubt in report.doubts
        if doubt.kind in (UNUSED_NAMES, UNUSED_BARCODES) and len(doubt.answers) > 1
    ]
