"""A batch whose reply was lost is reported for the run that has booked it."""

from itertools import cycle

import pytest
from support.dated_shop import DatedShop
from support.files.text_imports import TextImporter

from distinv import OutcomeUnknown
from distinv.api.backend import backend_of
from distinv.files.booking.jobs import batching


@pytest.mark.parametrize("earlier", [0, 1, 2])
def test_only_lines_of_an_earlier_run_are_replayed(tmp_path, monkeypatch, earlier):
    monkeypatch.setattr(batching, "BATCH_ROWS", 1)
    rows = ["A,1", "A,1"]
    with DatedShop() as shop:
        shop.put_item("A")
        importer = TextImporter(shop, tmp_path / "file.csv", import_id="delivery")
        if earlier:
            importer.load("receive", "sku,quantity", *rows[:earlier])
        backend = backend_of(shop)
        end = backend.end
        is_lost = cycle([True, False])

        async def lose_reply(begun):
            outcome = await end(begun)
            if next(is_lost):
                raise OutcomeUnknown("no reply")
            return outcome

        monkeypatch.setattr(backend, "end", lose_reply)
        report = importer.load("receive", "sku,quantity", *rows)
        assert (report.applied, report.replayed) == (2 - earlier, earlier)
        assert sum(each.after - each.before for each in report.largest_changes) == 2 - earlier
        assert importer.on_hand("A") == [2]
