"""Records every order of a run and checks the results against a reference model.

The model is a plain dictionary, independent of distinv, on which all results are replayed in seq
order. Every accepted sale must have been possible in the model, every rejected sale impossible, and
every quantity in a response must match the model.

At the end, every server must have the model's digest. The ledger must contain each accepted order
exactly once, with exactly its lines, at the seq returned to its till. Imports return no seq per
line, so for them the ledger must contain each line exactly once and supplies the seq.
"""

import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from operator import itemgetter

import anyio
from attrs import define, field, frozen
from order_desk import Settled, settle
from retail_data import Movement

from distinv import InventoryClient
from distinv.errors import DistinvError, InsufficientStock
from distinv.model import Receipt, Reservation
from distinv.testing.processes import ServerProcesses, ServerStatus

OPENING = "opening"
"""Reference under which the opening stock is received."""
NO_IMPORTS: Mapping[str, Mapping[str, int]] = {}


@frozen
class OrderResult:
    """The result of one order, as seen by its till."""

    seq: int
    reference: str
    settled: Settled
    began: float = 0.0
    """Start time on the event loop's clock, which `ended` also uses."""
    ended: float = 0.0


@define
class StockModel:
    """The reference model: units on hand and reserved units, by SKU."""

    on_hand: dict[str, int]
    reserved: Counter[str] = field(factory=Counter)

    def shortages_for(self, movement: Movement) -> dict[str, int]:
        """Return the available units of each SKU that is short; empty if there is enough stock."""
        needs = Counter(movement.reserved_change())
        needs.subtract(movement.effect())
        available = {sku: self.on_hand.get(sku, 0) - self.reserved[sku] for sku in needs}
        return {sku: available[sku] for sku, units in needs.items() if units > available[sku]}

    def apply(self, movement: Movement) -> None:
        for sku, delta in movement.effect().items():
            self.on_hand[sku] = self.on_hand.get(sku, 0) + delta
        self.reserved.update(movement.reserved_change())


def digest_of(stock: Mapping[str, int]) -> str:
    """Compute the inventory digest from its documented definition."""
    rows = sorted([sku, on_hand] for sku, on_hand in stock.items() if on_hand)
    return hashlib.sha256(json.dumps(rows).encode()).hexdigest()[:16]


@define(eq=False)
class Stopwatch:
    """Measures the longest period in which calls were pending and none completed."""

    gap_s: float = 0.0
    waiting: int = 0
    _since: float = 0.0

    @contextmanager
    def call(self) -> Iterator[None]:
        """Track one call for the duration of the block."""
        if self.waiting == 0:
            self._since = anyio.current_time()
        self.waiting += 1
        try:
            yield
        finally:
            self.waiting -= 1
            now = anyio.current_time()
            self.gap_s = max(self.gap_s, now - self._since)
            self._since = now


@define(eq=False)
class Books:
    """A record of all orders sent to the cluster and their results."""

    opening: Mapping[str, int]
    movements: dict[str, Movement] = field(factory=dict)
    """All orders, by reference. `order` adds them automatically."""
    results: list[OrderResult] = field(factory=list)
    problems: list[str] = field(factory=list)
    stopwatch: Stopwatch = field(factory=Stopwatch)
    imports_happened: bool = False
    """Whether imports report their movements, and so may exceed the stock."""
    _last_seq: dict[int, int] = field(factory=dict)
    """The most recent seq returned to each terminal."""
    _imported: dict[int, Counter[str]] = field(factory=dict)
    """Stock changes made by imports, by seq."""

    async def order(
        self,
        inventory: InventoryClient,
        terminal: int,
        movement: Movement,
        *,
        reservation: Reservation | None = None,
        key: str | None = None,
        max_wait_s: float = 60.0,
    ) -> Settled | None:
        """Place an order and record its result. A terminal may place only one at a time.

        `reservation` is the reservation to fulfill or release. If the call fails, record a problem
        and return None.
        """
        self.movements[movement.reference] = movement
        command = partial(
            getattr(inventory, movement.kind),
            movement.lines if reservation is None else reservation,
            idempotency_key=key,
            **movement.options,
        )
        began = anyio.current_time()
        try:
            with self.stopwatch.call():
                settled = await settle(inventory, command, max_wait_s)
        except DistinvError as error:
            self.problems.append(f"order {movement.reference} failed with {error.code}: {error}")
            return None
        seq, ended = settled.seq, anyio.current_time()
        if seq <= self._last_seq.get(terminal, 0):
            self.problems.append(f"order {movement.reference}: seq {seq} did not increase")
        self._last_seq[terminal] = seq
        self.results.append(OrderResult(seq, movement.reference, settled, began, ended))
        return settled

    def enter(self, movement: Movement, receipt: Receipt) -> None:
        """Record a stock movement that was not made through `order`."""
        self.movements[movement.reference] = movement
        self.results.append(OrderResult(receipt.seq, movement.reference, Settled(receipt, 0)))

    def accepted(self) -> Counter[str]:
        """Return the number of accepted orders of each kind."""
        return Counter(
            self.movements[result.reference].kind
            for result in self.results
            if result.settled.accepted
        )

    @property
    def rejected(self) -> int:
        return sum(not result.settled.accepted for result in self.results)

    @property
    def unknown_resolved(self) -> int:
        return sum(result.settled.unknown for result in self.results)

    # --- Checks ---------------------------------------------------------------------------------

    async def close(
        self, servers: ServerProcesses, imported: Mapping[str, Mapping[str, int]] = NO_IMPORTS
    ) -> tuple[tuple[ServerStatus, ...], str]:
        """Run all checks, after the last till has stopped.

        `imported` holds the stock changes made by imports, by reference and SKU. Return the status
        of each server and the expected digest.
        """
        statuses = await servers.wait_converged()
        async with servers.client("auditor") as inventory:
            await self.audit(inventory, imported)
        digest = digest_of(self.replay())
        self.compare(statuses, digest)
        return statuses, digest

    def replay(self) -> dict[str, int]:
        """Replay all results and return the final stock. Record impossible results as problems."""
        times = Counter(result.reference for result in self.results)
        self._note(
            (f"order {reference} has {times[reference]} results")
            for reference in self.movements
            if times[reference] != 1
        )
        seqs = Counter(result.seq for result in self.results)
        self._note(f"seq {seq} was assigned {n} times" for seq, n in seqs.items() if n > 1)
        model = StockModel(dict(self.opening))
        for _, movement, settled in sorted(self._history(), key=itemgetter(0)):
            short = model.shortages_for(movement)
            if settled is None and self.imports_happened:
                short = {}
            if not short:
                model.apply(movement)
            if settled is not None:
                self._check_result(movement, settled, model, short)
            elif short:
                self.problems.append(f"{movement.reference} oversold; available: {short}")
        return model.on_hand

    def _history(self) -> Iterator[tuple[int, Movement, Settled | None]]:
        """Yield the seq, movement and result of every order and import. Imports have no result."""
        for result in self.results:
            yield result.seq, self.movements[result.reference], result.settled
        for seq, lines in self._imported.items():
            yield seq, Movement("adjust", f"the import at seq {seq}", dict(lines)), None

    def _check_result(
        self, movement: Movement, settled: Settled, model: StockModel, short: Mapping[str, int]
    ) -> None:
        """Check one result, given the stock after the order and the shortages before it."""
        if settled.accepted == bool(short):
            word = "accepted" if settled.accepted else "rejected"
            self.problems.append(f"order {movement.reference} was wrongly {word}")
        reported, expected = _reported_and_expected(settled, movement, model, short)
        if reported and reported != expected:
            self.problems.append(
                f"order {movement.reference} returned wrong quantities: {reported}"
            )

    def compare(self, statuses: Iterable[ServerStatus], digest: str) -> None:
        """Check that all servers are in the same state and have the expected digest."""
        statuses = tuple(statuses)
        for status in statuses:
            if status.digest != digest:
                self.problems.append(f"{status.name} has digest {status.digest}, expected {digest}")
        if len({(status.seq, status.state_digest) for status in statuses}) != 1:
            self.problems.append("the servers are not in the same state")

    async def audit(
        self, inventory: InventoryClient, imported: Mapping[str, Mapping[str, int]] = NO_IMPORTS
    ) -> int:
        """Check the whole ledger and return its number of references, excluding the opening stock.

        Also record the seqs of imported lines, for use by `replay`.
        """
        found = await _read_ledger(inventory)
        found.pop(OPENING, None)
        count = len(found)
        for reference, lines in imported.items():
            self._check_import(reference, lines, found.pop(reference, {}))
        expected = {
            result.reference: {result.seq: Counter(movement.effect())}
            for result in self.results
            if result.settled.accepted and (movement := self.movements[result.reference]).effect()
        }
        self._note(
            f"the ledger has order {reference} at {sorted(found.get(reference, ()))}; expected "
            f"it once, with its lines, at {sorted(expected.get(reference, ()))}"
            for reference in sorted(found.keys() | expected.keys())
            if found.get(reference) != expected.get(reference)
        )
        return count

    def _check_import(
        self, reference: str, lines: Mapping[str, int], found: Mapping[int, Counter[str]]
    ) -> None:
        """Check that each imported line appears exactly once. The lines may span several seqs."""
        entries = [entry for part in found.values() for entry in part.items()]
        if sorted(entries) != sorted(lines.items()):
            self.problems.append(f"the ledger does not have each line of {reference} exactly once")
        for seq, part in found.items():
            self._imported.setdefault(seq, Counter()).update(part)

    def _note(self, problems: Iterable[str]) -> None:
        self.problems.extend(problems)


async def _read_ledger(inventory: InventoryClient) -> dict[str, dict[int, Counter[str]]]:
    """Return all stock changes in the ledger, by reference, seq and SKU."""
    found: dict[str, dict[int, Counter[str]]] = {}
    async for line in inventory.iter_ledger():
        if line.kind == "shortfall":  # The model shows a shortfall as negative stock.
            continue
        seqs = found.setdefault(line.reference or "", {})
        seqs.setdefault(line.seq, Counter())[line.sku] += line.delta
    return found


def _reported_and_expected(
    settled: Settled, movement: Movement, model: StockModel, short: Mapping[str, int]
) -> tuple[object, object]:
    """Return the quantities in a response and the quantities expected by the model."""
    match settled.outcome:
        case Receipt(levels=levels):
            reported = {level.sku: (level.on_hand, level.reserved) for level in levels}
            expected = {
                sku: (model.on_hand.get(sku, 0), model.reserved[sku]) for sku in movement.lines
            }
            return reported, expected
        case Reservation(lines=lines):
            return {line.sku: line.quantity for line in lines}, movement.lines
        case InsufficientStock(shortages=shortages):
            return {each.sku: each.available for each in shortages}, short
        case _:
            return None, None
