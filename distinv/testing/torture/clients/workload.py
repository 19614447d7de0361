"""The workload of a campaign: long-lived till clients, and customer clients that crash and retry.

The requests are generated from the seed. Every command has a unique reference, so that the ledger
shows whether it took effect.
"""

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from random import Random
from typing import Any

import anyio
from attrs import define, field

from distinv import sync
from distinv.client.client import InventoryClient
from distinv.testing.torture.clients.orders import Orders
from distinv.testing.torture.clients.recorder import InThreads, NamedClient, Recorder
from distinv.testing.torture.history import Arguments, Call

SKUS = tuple(f"sku-{number}" for number in range(1, 13))
SCARCE = SKUS[:4]
"""SKUs whose demand exceeds their stock, so that many commands are rejected."""
_OVERSOLD = SCARCE[2:]
"""Scarce SKUs that also leave beyond the stock. The other scarce SKUs get only requests."""
_CART_SKU = "sku-in-carts"
LOCATIONS = ("main", "van", "attic")
_BLOCKING_CLIENTS = {"worker": 1, "threaded-worker": 3}
"""Number of threads that share each blocking client."""
_TIMEOUT_S = 8.0
_AUDIT_S = 30.0
"""Timeout for calls while no faults are active. Exceeding it is a failure."""


@define
class Workload:
    """Runs all clients of a campaign."""

    recorder: Recorder
    make_client: Callable[[str], InventoryClient]
    seed: int
    clients: int
    """Number of tills, the clients that live for the whole campaign."""
    callers: int
    """Number of concurrent callers per client."""
    think_us: int
    """Maximum time that a caller waits before its next call."""
    make_blocking_client: Callable[[str], sync.InventoryClient] | None = None
    closing: bool = False
    orders: Orders = field(factory=lambda: Orders(SKUS[3:5], LOCATIONS))
    """Draws the orders and stocktakes, for one scarce and one plentiful SKU."""
    settled: set[str] = field(factory=set)
    """Idempotency keys of the commands whose outcome is known. The final check skips these keys."""
    _references: int = 0

    # --- main workload --------------------------------------------------------------------------

    async def open(self) -> None:
        """Create the catalog and receive the initial stock."""
        async with self._client("stockroom") as named:
            for sku in (*SKUS, _CART_SKU):
                await self._must(named, "put_item", {"sku": sku})
            for name in LOCATIONS[1:]:
                await self._must(named, "put_location", {"name": name})
            for location in LOCATIONS:
                lines = {sku: 20 if sku in SCARCE else 2_000 for sku in SKUS}
                await self._must(
                    named,
                    "receive",
                    {"lines": lines, "location": location, "reference": f"opening {location}"},
                )

    async def run(self) -> None:
        """Run the workload until `close` is called."""
        async with AsyncExitStack() as stack:
            tills = [
                await stack.enter_async_context(self._client(f"till-{number}"))
                for number in range(1, self.clients + 1)
            ]
            async with anyio.create_task_group() as group:
                for named in tills:
                    for number in range(self.callers):
                        group.start_soon(_Caller(self, tills, named, number).run)
                for named in self._blocking_callers(stack):
                    group.start_soon(_Caller(self, tills, named, 0).run)
                group.start_soon(self._customers)

    def _blocking_callers(self, stack: AsyncExitStack) -> Iterator[NamedClient]:
        """Yield a name for each thread, because only one thread's commands have a known order."""
        if self.make_blocking_client is not None:
            for name, threads in _BLOCKING_CLIENTS.items():
                client = InThreads(stack.enter_context(self.make_blocking_client(name)))
                for thread in range(1, threads + 1):
                    yield NamedClient(f"{name}.{thread}", client)

    def close(self) -> None:
        """Stop all callers after their current call."""
        self.closing = True

    def next_reference(self) -> str:
        self._references += 1
        return f"R{self._references}"

    @asynccontextmanager
    async def _client(self, name: str) -> AsyncIterator[NamedClient]:
        async with self.make_client(name) as client:
            yield NamedClient(name, client)

    async def _must(self, named: NamedClient, operation: str, arguments: Arguments) -> None:
        call = await self.recorder.command(named, operation, arguments, timeout=_AUDIT_S)
        if call.outcome != "accepted":
            raise WorkloadFailed(
                f"a command failed although no faults are active: {call.describe()}"
            )

    # --- customers that crash -------------------------------------------------------------------

    async def _customers(self) -> None:
        """Run one client after another, each of which crashes during a command with a key."""
        random = Random(f"{self.seed} customers")
        number = 0
        while not self.closing:
            number += 1
            await anyio.sleep(random.uniform(0.2, 1.5))
            reference = self.next_reference()
            lines = _some_lines(random)
            arguments = {"lines": lines, "reference": reference, "key": f"order {reference}"}
            operation = random.choice(("ship", "ship", "receive"))
            name = f"customer-{number}"
            async with self._client(name) as named:
                await self.recorder.command(
                    named,
                    operation,
                    arguments,
                    timeout=_TIMEOUT_S,
                    cancel_after=random.uniform(0.0, 0.08),
                )
            await self._retry_as_new_client(name, operation, arguments)

    async def _retry_as_new_client(self, name: str, operation: str, arguments: Arguments) -> None:
        """Retry the command with the same key from new clients, as a restarted process would."""
        for life in range(2, 6):
            async with self._client(f"{name}.{life}") as named:
                call = await self.recorder.command(named, operation, arguments, timeout=4.0)
            if call.outcome in ("accepted", "refused"):
                self.settled.add(call.key)
                return

    # --- final reads ----------------------------------------------------------------------------

    async def audit(self) -> None:
        """Resolve all unknown outcomes, then read all levels and the ledger.

        Raises WorkloadFailed if the cluster is unavailable.
        """
        async with self._client("auditor") as named:
            arguments = {"lines": {SKUS[0]: 1}, "reference": "after all"}
            await self._must(named, "receive", arguments)
            for key in self._unknown_keys():
                await self.recorder.resolve(named, key, timeout=_AUDIT_S)
            await self._wait_for_expiries(named)
            keys = [[sku, location] for sku in SKUS for location in LOCATIONS]
            await self.recorder.levels(named, {"keys": keys}, timeout=_AUDIT_S)
            after: Any = None
            while True:
                call = await self.recorder.ledger(named, after, timeout=_AUDIT_S)
                if call.outcome != "value":
                    raise WorkloadFailed(f"cannot read the ledger: {call.describe()}")
                after = call.answer["next"]
                if after is None:
                    return

    async def _wait_for_expiries(self, named: NamedClient) -> None:
        """Wait until no cart is left, because each expiry adds to the ledger."""
        arguments = {"keys": [[_CART_SKU, LOCATIONS[0]]]}
        with anyio.move_on_after(_AUDIT_S):
            while True:
                call = await self.recorder.levels(named, arguments, timeout=_AUDIT_S)
                if call.outcome == "value" and "shortfalls" not in call.answer:
                    return
                await anyio.sleep(0.1)
        raise WorkloadFailed(f"expiries have not paid off the shortfall of {_CART_SKU}")

    def _unknown_keys(self) -> list[str]:
        keys = {
            call.key or str(call.answer.get("key") or ""): None
            for call in self.recorder.calls
            if call.is_command and call.outcome in ("unknown", "abandoned")
        }
        return [key for key in keys if key and key not in self.settled]


class WorkloadFailed(Exception):
    """The cluster is unavailable although no faults are active."""


class _Caller:
    """A task that makes calls one after another, using one of the long-lived clients."""

    def __init__(
        self, workload: Workload, tills: list[NamedClient], named: NamedClient, number: int
    ) -> None:
        self._workload = workload
        self._tills = tills
        self._client = named
        self._random = Random(f"{workload.seed} {named.name} {number}")
        self._seen: dict[tuple[str, str], int] = {}
        """The last on-hand quantity seen for each level, used for compare-and-set."""
        self._seq = 0
        """The highest seq that this caller has seen."""

    async def run(self) -> None:
        think_us = self._workload.think_us
        while not self._workload.closing:
            await anyio.sleep(self._random.randrange(think_us + 1) / 1_000_000)
            if self._random.random() < 0.2:
                await self._read()
            else:
                await self._command()

    async def _read(self) -> None:
        random = self._random
        keys = [[sku, random.choice(LOCATIONS)] for sku in random.sample(SKUS, 3)]
        arguments: Arguments = {"keys": keys[: random.randint(1, 3)]}
        if random.random() < 0.4:
            arguments["read"] = "local"
            if random.random() < 0.5:
                arguments["min_seq"] = self._seq
        call = await self._workload.recorder.levels(self._client, arguments, timeout=_TIMEOUT_S)
        self._learn(call)

    async def _command(self) -> None:
        random, recorder = self._random, self._workload.recorder
        is_order = random.random() < 0.3
        operation, arguments = self._workload.orders.draw(random) if is_order else self._draw()
        arguments["reference"] = self._workload.next_reference()
        if is_order:  # The ledger may not show such a command, so only a key tells its outcome.
            arguments["key"] = f"order {arguments['reference']}"
        timeout = random.uniform(0.05, 1.0) if random.random() < 0.1 else _TIMEOUT_S
        cancel_after = random.uniform(0.0, 0.05) if random.random() < 0.01 else None
        call = await recorder.command(
            self._client, operation, arguments, timeout=timeout, cancel_after=cancel_after
        )
        self._learn(call)
        self._workload.orders.learn(call)
        if call.outcome == "unknown" and not is_order:
            await self._resolve(str(call.answer["key"]))

    async def _resolve(self, key: str) -> None:
        """Ask the cluster for the outcome of a command, sometimes through a different client.

        Some lookups are skipped on purpose, which leaves them to the check at the end of the run.
        """
        chance = self._random.random()
        if chance < 0.15:
            return
        named = self._client if chance < 0.75 else self._random.choice(self._tills)
        call = await self._workload.recorder.resolve(named, key, timeout=_TIMEOUT_S)
        if call.outcome in ("accepted", "refused", "none"):
            self._workload.settled.add(key)

    def _learn(self, call: Call) -> None:
        self._seq = max(self._seq, call.seq or 0)
        for sku, location, on_hand, _ in call.answer.get("levels", ()):
            self._seen[sku, location] = on_hand

    # --- command generation ---------------------------------------------------------------------

    def _draw(self) -> tuple[str, Arguments]:
        random = self._random
        chance = random.random()
        if chance < 0.02:
            return sale_from_cart()
        if chance < 0.06:
            lines = {random.choice(_OVERSOLD): random.randint(1, 5)}
            operation = random.choice(("ship", "ship", "receive"))
            return operation, {
                "lines": lines,
                "location": random.choice(LOCATIONS),
                "happened": True,
            }
        if chance < 0.5:
            return self._part("ship")
        if chance < 0.68:
            return self._part("receive")
        if chance < 0.80:
            return self._part("transfer")
        if chance < 0.88:
            return self._part("adjust")
        if chance < 0.94:
            return self._set_on_hand()
        if chance < 0.95:
            return "ship", {"lines": {"nothing of ours": 1}}
        kinds = random.sample(("ship", "receive", "transfer", "adjust"), 2)
        parts = [self._part(kind) for kind in kinds]
        return "execute", {
            "operations": [{"operation": name, "arguments": given} for name, given in parts]
        }

    def _part(self, operation: str) -> tuple[str, Arguments]:
        random = self._random
        lines = _some_lines(random)
        if operation == "transfer":
            source, destination = random.sample(LOCATIONS, 2)
            return operation, {"lines": lines, "source": source, "destination": destination}
        if operation == "adjust":
            lines = {sku: random.choice((-1, 1)) * amount for sku, amount in lines.items()}
        return operation, {"lines": lines, "location": random.choice(LOCATIONS)}

    def _set_on_hand(self) -> tuple[str, Arguments]:
        random = self._random
        sku, location = random.choice(SCARCE), random.choice(LOCATIONS)
        seen = self._seen.get((sku, location), 20)
        return "set_on_hand", {
            "sku": sku,
            "quantity": random.randint(5, 30),
            "location": location,
            "if_on_hand": seen,
        }


def sale_from_cart() -> tuple[str, Arguments]:
    """Return a command that puts a new unit into a cart, and reports that a till has sold it.

    Nothing else moves this SKU. Every expiry therefore pays off one unit, and shows in the ledger.
    Until then, the next such command must be rejected, because its new unit is owed.
    """
    lines = {_CART_SKU: 1}
    operations = [
        {"operation": "receive", "arguments": {"lines": lines}},
        {"operation": "reserve", "arguments": {"lines": lines, "commit": False, "ttl": 0.5}},
        {"operation": "ship", "arguments": {"lines": lines, "happened": True}},
    ]
    return "execute", {"operations": operations}


def _some_lines(random: Random) -> dict[str, int]:
    """Return one to three lines of one to nine units each."""
    return {sku: random.randint(1, 9) for sku in random.sample(SKUS, random.randint(1, 3))}
