"""Warn of a day whose totals were exported twice: first during the day, and later in full.

The 3 mugs of noon are part of the evening's 5, but the lines differ, so `overlaps` finds no repeat.
Two tills can also have sold 3 and 5, so the line is booked in full.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import date
from functools import partial

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.files.doubts import ALREADY_IN_STOCK
from distinv.files.orders.booked_lines import BookedLines, file_of
from distinv.files.orders.overlaps import search_times
from distinv.files.orders.sale_times import Goods, SaleLine, SalePool, days_of
from distinv.files.questions import answer
from distinv.files.timing.included import TimedLine, listed_items
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import Question

_ITEMS_SHOWN = 100
"""The remedy needs every item, but a message must still have an end."""


async def partial_day_doubt(
    backend: Backend, lines: Mapping[int, SaleLine], new: Collection[int], others: BookedLines
) -> Question | None:
    """Compare a file's first day with the files that end on that day. Call `find_overlap` first.

    `new` has the numbers of the lines that no import has booked, from this file or from another.
    """
    days = await backend.run_blocking(partial(days_of, lines.values()))
    if len(days) < 2 or not new:
        return None
    if days[0] not in others.days_seen:  # Files that do not overlap need no second search.
        return None
    sales = await backend.run_blocking(partial(_sales_on, days[0], lines))
    wanted = SalePool(map(_without_quantity, sales.values()))
    booked = await others.since(
        search_times(sales.values()), lambda line: wanted.has(_without_quantity(line))
    )
    by_file: defaultdict[str, list[SaleLine]] = defaultdict(list)
    for line in booked:
        by_file[file_of(line.reference)].append(line)
    grown: set[LevelKey] = set()
    for earlier in by_file.values():
        levels = await backend.run_blocking(partial(_grown_levels, earlier, sales.values()))
        # A file that continues after this day has all of it, and is probably another till's.
        if levels and days_of(await others.whole_file(earlier[0]))[-1:] == [days[0]]:
            grown |= levels
    doubtful = [
        TimedLine(number, line.goods.level, line.time.spans[0].start_us)
        for number, line in sales.items()
        if number in new and line.goods.level in grown
    ]
    if not doubtful:
        return None
    text = Message(
        "this file begins on the last day of another file, and has larger quantities on that day "
        "({lines}). If they include the other file's sales, those are subtracted twice: reduce "
        "these lines by the booked quantities, or count these items after the import",
        lines=listed_items(doubtful, _ITEMS_SHOWN),
    )
    return Question(ALREADY_IN_STOCK, "", text, (answer(Message("book these lines anyway")),))


def _sales_on(day: date, lines: Mapping[int, SaleLine]) -> dict[int, SaleLine]:
    return {
        number: line
        for number, line in lines.items()
        if line.goods.quantity > 0 and day in line.time.days()
    }


def _without_quantity(line: SaleLine) -> SaleLine:
    """Return a line that a `SalePool` matches by its level and time alone."""
    return line._replace(goods=Goods(line.goods.level, 0))


def _grown_levels(earlier: Sequence[SaleLine], sales: Iterable[SaleLine]) -> set[LevelKey]:
    """Return the levels at which a larger sale takes the place of an earlier one."""
    pool = SalePool(map(_without_quantity, earlier))
    before = Counter(line.goods for line in earlier if line.goods.quantity > 0)
    after = Counter(line.goods for line in sales if pool.has(_without_quantity(line)))
    growth: Counter[LevelKey] = Counter()
    for goods in after.elements():
        growth[goods.level] += goods.quantity
    for goods in before.elements():
        growth[goods.level] -= goods.quantity
    # A list of receipts repeats each earlier line, and `skip-repeats` then gives the right stock.
    replaced = before - after
    return {goods.level for goods in replaced if growth[goods.level] > 0}
