"""The spool returns its rows by part, and otherwise in the order in which they were added."""

from contextlib import closing
from random import Random

import pytest

from distinv.files.booking.jobs.spool import Spool
from distinv.files.reading.rows.import_rows import ImportRow


@pytest.mark.parametrize("late_share", [0, 0.01, 0.9])
def test_rows_come_back_sorted_by_part(late_share):
    random = Random(1)
    parts = [
        random.randrange(line // 3 + 1) if random.random() < late_share else line // 3
        for line in range(1_200)
    ]
    with closing(Spool()) as spool:
        for line, part in enumerate(parts):
            spool.add(ImportRow(line, "A"), part)
        expected = sorted(range(len(parts)), key=parts.__getitem__)
        assert [row.line for row in spool] == expected
        assert [row.line for row in spool] == expected
