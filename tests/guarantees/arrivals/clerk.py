"""Enters goods through a random route, and answers each obstacle truthfully."""

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from random import Random
from typing import Any

from arrivals.clock import SkippingClock
from arrivals.obstacles import Obstacle, Step
from arrivals.routes import Entry
from arrivals.tally import Goods, Tally, with_kit

CALLS = ("python", "http")
BY_HAND = (*CALLS, "page")
ROUTES = (*BY_HAND, "file")
_ATTEMPTS_MAX = 8
_FILE_QUESTIONS_OF_3_0 = {
    "incoming",
    "kit_parts",
    "moved",
    "put_back",
    "repeated_file",
    "unmatched_return",
}


@dataclass
class Statistics:
    routes: Counter[str] = field(default_factory=Counter)
    """The first entries, as "delivery: page"."""
    pairs: Counter[str] = field(default_factory=Counter)
    """The further entries, as "delivery: page, file"."""
    obstacles: Counter[str] = field(default_factory=Counter)
    """All questions and refusals, as "http: record_needed"."""
    ordinary_entries: int = 0
    allowed: Counter[str] = field(default_factory=Counter)
    """The questions that a single, ordinary entry has met, and may meet."""
    needless: Counter[str] = field(default_factory=Counter)
    """Its other questions and refusals."""

    def add_route(self, goods: Goods, route: str) -> None:
        for earlier in goods.routes:
            self.pairs[f"{goods.kind}: {earlier}, {route}"] += 1
        if not goods.routes:
            self.routes[f"{goods.kind}: {route}"] += 1
        goods.routes.append(route)


@dataclass
class Clerk:
    random: Random
    tally: Tally
    routes: Mapping[str, Any]
    statistics: Statistics
    log: list[str]
    clock: SkippingClock
    _first_entries: dict[Goods, tuple[str, Entry]] = field(default_factory=dict)

    async def enter(
        self,
        goods: Goods,
        *,
        routes: tuple[str, ...] = ROUTES,
        wrong_time: datetime | None = None,
        date_the_dispatch: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Enter goods for the first or the second time.

        `wrong_time` is a typing error. `date_the_dispatch` corrects a dispatch that was entered
        late, and without its time.
        """
        routes = tuple(route for route in routes if self._can_use(goods, route))
        if not routes:
            return
        route = self.random.choice(routes)
        entry = self._draw_entry(goods, route)
        if wrong_time or date_the_dispatch:
            entry.time = wrong_time or goods.arrived_at
            entry.has_only_day = False
        is_unusual = wrong_time or date_the_dispatch or goods.is_second_pallet or goods.is_diverted
        is_ordinary = not goods.routes and not is_unusual
        self.statistics.ordinary_entries += is_ordinary
        if self._meets_five_minute_rule(entry, route):
            self.clock.skip(6)
        self.log.append(f"{route}: {_describe(entry)}")
        for _attempt in range(_ATTEMPTS_MAX):
            obstacle = await self.routes[route].attempt(entry)
            if obstacle is None:
                break
            self._count(obstacle, entry, route, is_ordinary=is_ordinary)
            action = self._true_answer(obstacle, entry, is_dispatch_late=bool(date_the_dispatch))
            if action is Step.GIVE_UP:
                break
            if action is Step.WAIT_FIVE_MINUTES:
                self.clock.skip(6)
            elif action is Step.CORRECT_THE_TIME:
                entry.time = goods.arrived_at
            elif action is Step.STATE_THE_TIME:
                entry.time = goods.arrived_at
                entry.was_asked_for_time = True
            elif action is Step.DATE_THE_DISPATCH:
                await date_the_dispatch()
            else:
                _add_answer(entry, action)
        else:
            raise AssertionError(f"the answers do not get past {obstacle.text!r}")
        self.statistics.add_route(goods, route)
        self.tally.enter(goods)
        self._first_entries.setdefault(goods, (route, entry))

    # --- the exclusions that the test's docstring lists -------------------------------------------

    def _can_use(self, goods: Goods, route: str) -> bool:
        if goods.kind == "turned back":
            return route in BY_HAND
        if not goods.is_entered:
            return route in BY_HAND or not goods.is_second_pallet
        if goods.kind == "return":
            return self._can_notice_return(goods, route)
        if route == "file":
            return bool(goods.number or goods.record)
        return goods.record is not None and bool(goods.number or not goods.record.outstanding)

    def _can_notice_return(self, goods: Goods, route: str) -> bool:
        first_route, first = self._first_entries[goods]
        is_whole_order = goods.units == goods.sale.units
        if route == "page":
            return is_whole_order and first_route != "file" and not first.is_receipt
        return route == "file" or first_route == "file" or is_whole_order

    def _needs_time(self, goods: Goods, route: str) -> bool:
        if route == "file":
            return goods.kind == "return"
        return bool(goods.counted) and not goods.is_entered and goods.record is None

    def _meets_five_minute_rule(self, entry: Entry, route: str) -> bool:
        goods = entry.goods
        is_take_back = goods.kind == "return" and route in CALLS and not entry.is_receipt
        is_recent = self.clock.now() - goods.arrived_at < timedelta(minutes=6)
        return is_take_back and is_recent and bool(goods.counted)

    # --- an entry and its obstacles ---------------------------------------------------------------

    def _draw_entry(self, goods: Goods, route: str) -> Entry:
        chance = self.random.random
        entry = Entry(goods, with_kit(goods.units) if chance() < 0.5 else dict(goods.units))
        if self._needs_time(goods, route) or chance() < 0.4:
            entry.time = goods.arrived_at
        if goods.kind == "return":
            entry.is_receipt = route in CALLS and not goods.is_entered and chance() < 0.3
            return entry
        entry.has_only_day = route == "file" and chance() < 0.4
        is_known_by_number = route == "file" and goods.number
        must_name_record = goods.is_diverted or (goods.is_entered and not is_known_by_number)
        if must_name_record or chance() < 0.5:
            entry.against = goods.record.name if goods.record else "none"
        elif route == "file" and _fits_its_record(goods) and chance() < 0.5:
            entry.against = "auto"
        return entry

    def _true_answer(
        self, obstacle: Obstacle, entry: Entry, *, is_dispatch_late: bool
    ) -> Mapping[str, Any] | Step:
        is_time_wrong = entry.time not in (None, entry.goods.arrived_at)
        for offer in obstacle.offers:
            if offer.action is Step.CORRECT_THE_TIME and not is_time_wrong:
                continue
            if offer.action is Step.DATE_THE_DISPATCH and not is_dispatch_late:
                continue
            if offer.claim(entry.goods):
                self.log.append(f"  {obstacle.kind}: {obstacle.text[:200]} -> {offer.action}")
                return offer.action
        raise AssertionError(f"no answer is true: {obstacle.kind}: {obstacle.text}")

    def _count(self, obstacle: Obstacle, entry: Entry, route: str, *, is_ordinary: bool) -> None:
        statistics = self.statistics
        kind = obstacle.kind
        statistics.obstacles[f"{route}: {kind}"] += 1
        if not is_ordinary:
            return
        if kind in ("record_needed", "against", "auto_is_unsure"):
            is_allowed = entry.against in (None, "auto") and self.tally.is_expected(entry.goods)
        elif kind == "counted":
            is_allowed = self.tally.has_surplus_for(entry.goods)
        else:
            is_allowed = route == "file" and kind in _FILE_QUESTIONS_OF_3_0
        if is_allowed:
            statistics.allowed[f"{route}: {kind}"] += 1
        else:
            statistics.needless[f"{route}: {kind}: {obstacle.text}"] += 1


def _fits_its_record(goods: Goods) -> bool:
    """Return whether "auto" is a true statement. It matches a shipment only with all its rest."""
    record = goods.record
    return record is not None and (record.source is None or goods.units == record.outstanding)


def _add_answer(entry: Entry, options: Mapping[str, Any]) -> None:
    for name, value in options.items():
        if isinstance(value, Mapping):
            entry.answers[name] = {**entry.answers.get(name, {}), **value}
        else:
            entry.answers[name] = value


def _describe(entry: Entry) -> str:
    goods = entry.goods
    facts = [goods.kind, goods.number, entry.lines, f"at {goods.location}"]
    facts.append(f"of {goods.arrived_at:%d %R}")
    if entry.against:
        facts.append(f"against {entry.against}")
    if entry.time:
        facts.append("with its day" if entry.has_only_day else f"dated {entry.time:%d %R}")
    if entry.is_receipt:
        facts.append("as a receipt")
    if goods.routes:
        facts.append(f"after {goods.routes}")
    return " ".join(str(fact) for fact in facts if fact)
