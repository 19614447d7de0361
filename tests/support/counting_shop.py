"""A shop on one day, for tests of back-dated counts."""

from datetime import UTC, datetime

from distinv import InventoryStore, calls
from support.files.reports import report_of

SKUS = "ABCDEFGH"


def at(hour):
    return datetime(2026, 3, 1, hour, tzinfo=UTC)


class CountingShop(InventoryStore):
    """Has received 30 of each item at 6:00. It is now 20:00."""

    def __init__(self, folder, limits=None):
        self.file, self.hour = folder / "file.csv", 6
        super().__init__(clock=lambda: int(at(self.hour).timestamp() * 1e6), limits=limits)
        self.execute([*map(calls.put_item, SKUS), calls.receive(dict.fromkeys(SKUS, 30))])
        self.hour = 20

    def load(self, kind, *rows, **options):
        self.file.write_text("\n".join(rows))
        return report_of(self.import_file, self.file, kind=kind, **options)

    def stock(self, skus="A"):
        return [self.level(sku).on_hand for sku in skus]

    def count(self, quantity, **options):
        return self.set_on_hand("A", quantity, force=True, reason="count", **options)


NINE, TEN = at(9).isoformat(), at(10).isoformat()
