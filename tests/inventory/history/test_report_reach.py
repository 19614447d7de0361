"""A report by event date reads little history, but has the figures of a replay of all of it."""

from contextlib import suppress
from datetime import timedelta
from random import Random

import pytest
from support.inventory.past_stock import PastStockStore
from support.overwrites import send_overwrite

from distinv.api.history.movements import MovementReader
from distinv.errors import InvalidRequest, Refused
from distinv.files.export import report
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = pytest.mark.slow

DAY_S = 86_400
DAY = timedelta(days=1)
KINDS = ["receive", "sell", "sell", "transfer", "count", "set", "record", "apply"]
KINDS += ["correct", "correct", "return", "unit", "rename"]


class RandomShop:
    def __init__(self, shop, random):
        self.shop = shop
        self.random = random
        self.kinds = ["receive", *random.sample(KINDS, 9)]
        self.seqs = [shop.receive({"A": 50, "B": 50}).seq]
        self.stocktakes = []

    def trade(self, steps):
        """Book random entries, and return their times."""
        times = []
        for _ in range(steps):
            times.append(self.shop.wait(self.random.choice([0, 100, DAY_S / 2, DAY_S])))
            with suppress(Refused, InvalidRequest):
                self.book(times[-1] - self.random.choice([0, 0, 0, 0.002, 0.5, 1, 2, 4]) * DAY)
                self.seqs.append(self.shop.seq)
        return times

    def book(self, at):
        shop, random = self.shop, self.random
        sku = random.choice("AAAB")
        lines = {sku: random.randint(1, 30)}
        earlier = random.choice(self.seqs[-random.choice([3, 6, 20]) :])
        match random.choice(self.kinds):
            case "receive":
                shop.receive(lines, occurred_at=at)
            case "sell":
                shop.ship(lines, occurred_at=at, happened=True)
            case "transfer":
                shop.transfer(lines, "main", "north", occurred_at=at)
            case "count":
                shop.set_on_hand(sku, lines[sku], reason="count", force=True, occurred_at=at)
            case "set":
                send_overwrite(shop, sku, lines[sku], occurred_at=at)
            case "record":
                self.stocktakes.append(shop.open_count())
                shop.record_count(self.stocktakes[-1], lines, occurred_at=at)
            case "apply" if self.stocktakes:
                shop.apply_count(self.stocktakes.pop())
            case "correct":
                shop.reverse(earlier, random.choice([None, {sku: 1}]), reason="correction")
            case "return":
                shop.reverse(earlier, {sku: 1}, reason="returned", occurred_at=at)
            case "unit":
                send_overwrite(shop, sku, 0)
                shop.put_item(sku, unit=random.choice(["kg", "m"]), scale=random.randrange(2))
            case "rename":
                item = shop.get_item(sku)
                shop.put_item(sku, name=f"Name {shop.seq}", unit=item.unit, scale=item.scale)


def exported(shop, path, **period):
    shop.export(path, what="report", dated_by="event", by_location=True, **period)
    return path.read_text()


def exported_from_whole_history(shop, path, **period):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(report, "_MARGIN_US", 2**62)
        return exported(shop, path, **period)


@pytest.mark.parametrize("seed", range(12))
def test_report_equals_that_of_the_whole_history(seed, tmp_path):
    path = tmp_path / "report.csv"
    with PastStockStore(protocol=NEWEST_PROTOCOL) as shop:
        times = RandomShop(shop, Random(seed)).trade(60)
        for since in times[20::6]:
            period = {"since": since, "until": since + 3 * DAY}
            whole = exported_from_whole_history(shop, path, **period)
            assert exported(shop, path, **period) == whole


def test_row_in_a_former_unit_keeps_its_name(tmp_path):
    with PastStockStore(protocol=NEWEST_PROTOCOL) as shop:
        shop.put_item("A", name="Tea in boxes")
        shop.receive({"A": 1})
        since = shop.wait(9 * DAY_S)
        shop.ship({"A": 1})
        shop.put_item("A", name="Loose tea", unit="kg")
        assert "Tea in boxes" in exported(shop, tmp_path / "report.csv", since=since)


def commands_read(days, paperwork, path):
    with PastStockStore(protocol=NEWEST_PROTOCOL) as shop, pytest.MonkeyPatch.context() as patch:
        shop.receive({"A": 1_000})
        sales = []
        for day in range(days):
            now = shop.wait(DAY_S)
            late = 0 if paperwork == "punctual" else 2.5
            sales.append(shop.ship({"A": 1}, occurred_at=now - late * DAY))
            if paperwork == "counts" and day % 5 == 0:
                shop.set_on_hand("A", 500, reason="count", force=True)
            if paperwork == "feed":
                send_overwrite(shop, "A", 500)
        if paperwork == "correction":
            shop.reverse(sales[-25], reason="correction")
        whole = exported_from_whole_history(shop, path, since=now - 10 * DAY)
        seqs = []
        read = MovementReader.read

        async def record(reader, command):
            seqs.append(command.seq)
            return await read(reader, command)

        patch.setattr(MovementReader, "read", record)
        assert exported(shop, path, since=now - 10 * DAY) == whole
        return len(seqs)


@pytest.mark.parametrize("paperwork", ["punctual", "late", "counts", "feed", "correction"])
def test_report_reads_no_more_in_an_older_shop(paperwork, tmp_path):
    path = tmp_path / "report.csv"
    assert commands_read(50, paperwork, path) == commands_read(150, paperwork, path)


@pytest.mark.parametrize(("protocol", "stock"), [(9, 31), (10, 30)])
def test_report_has_the_partial_correction_of_a_count_before_a_plain_set(tmp_path, protocol, stock):
    with PastStockStore(protocol=protocol) as shop:
        shop.receive({"A": 50})
        count = shop.set_on_hand("A", 40, reason="count", force=True)
        send_overwrite(shop, "A", 30)
        shop.reverse(count, {"A": 1}, reason="correction")
        assert shop.available("A") == stock
        until = shop.wait(DAY_S)
        shop.wait(DAY_S)
        send_overwrite(shop, "A", 5)
        assert exported(shop, tmp_path / "report.csv", until=until).endswith(f",{stock}\n")
