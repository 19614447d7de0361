"""The queue of backorders at each level, in which the oldest gets the free units first."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple
from weakref import WeakKeyDictionary

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.checkout.baskets import Basket, includes
from distinv.checkout.statements import Statement
from distinv.checkout.supply import Supply, free_units, key_of
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import Cursor, Level, Line, Reservation

_SCANS_MAX = 1_000


class _Scan(NamedTuple):
    """The part of a queue that has been read. All backorders before the last have their units."""

    level: Level
    """The scan is valid while the level stays equal to this, including its version."""
    last_id: int
    units_left: int
    """The free units after the last backorder. If negative, that backorder lacks them."""


_scans: WeakKeyDictionary[Backend, dict[LevelKey, _Scan]] = WeakKeyDictionary()
"""Over HTTP, each pre-order has its own request, which would otherwise read the queue again."""


def ready(
    supply: Supply,
    backorders: Sequence[Reservation],
    levels: Mapping[LevelKey, Level],
    reports: Mapping[str, Statement],
) -> list[Reservation]:
    """Given all backorders, oldest first, return the reported ones that may get goods."""
    units_left = {key: free_units(level) for key, level in levels.items()}
    shortened: set[LevelKey] = set()  # An older backorder may leave these queues.
    found = []
    for backorder in backorders:
        lacking = []
        for line in backorder.lines:
            units_left[key_of(line)] -= line.quantity
            if units_left[key_of(line)] < 0:
                lacking.append(line)
        report = reports.get(backorder.reference or "")
        if report is None:
            continue
        flexible_skus = {line.sku for line in report.lines or () if not line.location}
        for line in lacking:
            others = supply.candidates([Line(line.sku, line.quantity)])
            if line.sku in flexible_skus and any(levels[key].available for key in others):
                shortened.add(key_of(line))
        if not lacking or any(key_of(line) in shortened for line in lacking):
            found.append(backorder)
    return found


async def have_all_arrived(supply: Supply, backorder: Reservation, lines: Basket) -> bool:
    """Return whether some lines of a backorder have their goods."""
    levels = await supply.levels(map(key_of, lines))
    if any(free_units(levels[key_of(line)]) < line.quantity for line in lines):
        return False  # No queue needs to be read.
    return includes(await arrived(supply, backorder), lines)


async def arrived(supply: Supply, backorder: Reservation) -> Basket:
    """Return the units that are there for a backorder, once all older ones are served."""
    levels = await supply.levels(map(key_of, backorder.lines))

    async def arrived_units(backend: Backend, line: Line) -> int:
        return await _units_for(backend, levels[key_of(line)], backorder.id, line.quantity)

    found = await supply.backend.run_each(arrived_units, backorder.lines)
    return tuple(
        Line(line.sku, units, line.location)
        for line, units in zip(backorder.lines, found, strict=True)
        if units > 0
    )


async def _units_for(backend: Backend, level: Level, backorder_id: int, wanted: int) -> int:
    if free_units(level) >= level.waiting:
        return min(wanted, free_units(level))
    scan = await _scan_up_to(backend, level, backorder_id)
    if backorder_id < scan.last_id:
        return wanted
    if backorder_id == scan.last_id:
        return wanted + min(0, scan.units_left)
    return 0


async def _scan_up_to(backend: Backend, level: Level, backorder_id: int) -> _Scan:
    """Read a queue until it reaches a backorder, or until its free units are used up."""
    scans = _scans.setdefault(backend, {})
    scan = scans.get(key_of(level))
    if scan is None or scan.level != level:
        scan = _Scan(level, last_id=0, units_left=free_units(level))
    after: Cursor | None = scan.last_id
    while after is not None and scan.units_left > 0 and scan.last_id < backorder_id:
        query = query_builders.list_reservations(
            "waiting", sku=level.sku, after=after or None, read="linearizable"
        )
        page = await backend.query(query)
        scan = _continued(scan, page.items)
        after = page.next
    if len(scans) >= _SCANS_MAX:
        scans.clear()
    scans[key_of(level)] = scan
    return scan


def _continued(scan: _Scan, backorders: Sequence[Reservation]) -> _Scan:
    for backorder in backorders:
        if scan.units_left <= 0:
            break
        units = sum(line.quantity for line in backorder.lines if key_of(line) == key_of(scan.level))
        scan = _Scan(scan.level, backorder.id, scan.units_left - units)
    return scan
