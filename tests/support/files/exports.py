"""Compare exports of levels, which differ in the time at which they were written."""

import re
from pathlib import Path

_TIME_COLUMN = re.compile(r',"(?:exported_at|\d{4}-\d\d-\d\dT[^"]+)"$', re.MULTILINE)


def without_time(export: Path | bytes) -> str:
    """Return the text of a CSV export without its column `exported_at`."""
    content = export if isinstance(export, bytes) else export.read_bytes()
    return _TIME_COLUMN.sub("", content.decode())
