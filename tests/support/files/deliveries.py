"""A store that imports short delivery notes."""

import pytest

from distinv import AnswerNeeded
from support.files.order_imports import WEEKS_US, OrderImportStore

PLAIN = "sku,quantity"
NOTE = "delivery note,sku,quantity"
DAY_US = WEEKS_US // 14


class DeliveryShop(OrderImportStore):
    def deliver(self, headings, rows, kind="receive", **options):
        path = self.folder / "note.csv"
        path.write_text("\n".join([headings, *rows.split()]))
        return self.import_file(path, kind=kind, **options)

    def answer(self, headings, rows, label, **options):
        """Import a file that must be asked about, with the answer that begins with `label`."""
        before = self.received()
        with pytest.raises(AnswerNeeded) as asked:
            self.deliver(headings, rows, **options)
        assert self.received() == before
        (question,) = asked.value.questions
        assert question.kind == "repeated_file"
        chosen = next(each for each in question.answers if each.label.startswith(label))
        return self.deliver(headings, rows, **chosen.added_to(options))

    def received(self):
        return [-units for units in self.sold()]
