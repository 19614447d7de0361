"""A store whose clock a test sets by the hour, for stories about counts and late entries."""

from datetime import datetime, timedelta

from distinv import InventoryStore

MIDNIGHT = datetime(2026, 3, 2).astimezone()


def hour(number: float) -> datetime:
    """Return a local time of 2 March 2026. Other days have hours below 0 or above 23."""
    return MIDNIGHT + timedelta(hours=number)


class DatedShop(InventoryStore):
    """A shop that received 20 of MUG three days ago."""

    def __init__(self, *path, **options) -> None:
        self._hour = -72
        super().__init__(*path, clock=lambda: int(hour(self._hour).timestamp()) * 10**6, **options)
        self.put_item("MUG")
        self.receive({"MUG": 20})

    def at(self, number: float) -> DatedShop:
        """Advance the clock to an hour."""
        self._hour = number
        return self

    def count_mugs(self, quantity: int) -> None:
        self.set_on_hand("MUG", quantity, force=True, reason="count")

    @property
    def mugs(self) -> int:
        return self.level("MUG").on_hand
