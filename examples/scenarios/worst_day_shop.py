"""The shop of `worst_day.py`: its processes, its customers, and a shelf that distinv never sees."""

import json
import sys
from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from itertools import cycle
from pathlib import Path
from typing import Any

import anyio
from anyio.abc import Process
from anyio.streams.buffered import BufferedByteReceiveStream
from retail_data import Movement

from distinv.errors import DistinvError
from distinv.testing.processes import ServerProcess, ServerProcesses

PROGRAMS = Path(__file__).with_name("worst_day_programs.py")
RESPONSE_BYTES_MAX = 10_000_000
RECONCILE_RETRIES = 10


class Refused(DistinvError):
    """A program has answered a request with an error."""


class Program:
    """A process that runs `worst_day_programs.py`."""

    def __init__(
        self, name: str, servers: ServerProcesses, since: datetime, branch: ServerProcess | None
    ) -> None:
        self.name = name
        self._log = servers.directory / f"{name}.log"
        file = servers.directory / f"{name}.db"
        addresses = [server.place.bind for server in servers.servers]
        if branch is not None:
            addresses.append(branch.place.bind)
        arguments = [PROGRAMS, name, file, servers.cluster, since, *addresses]
        self._command = [sys.executable, *map(str, arguments)]
        self._process: Process | None = None

    async def start(self) -> None:
        with self._log.open("ab") as log:
            self._process = await anyio.open_process(self._command, stderr=log)
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._requests = self._process.stdin
        self._responses = BufferedByteReceiveStream(self._process.stdout)

    async def kill(self) -> None:
        if self._process is None:
            return
        with suppress(ProcessLookupError):
            self._process.kill()
        with anyio.CancelScope(shield=True):
            await self._process.aclose()
        self._process = None

    async def ask(self, *request: object) -> Any:
        try:
            await self._requests.send(json.dumps(request).encode() + b"\n")
            line = await self._responses.receive_until(b"\n", RESPONSE_BYTES_MAX)
        except anyio.BrokenResourceError, anyio.IncompleteRead:
            raise RuntimeError(f"{self.name} has exited:\n{self._log.read_text()}") from None
        response = json.loads(line)
        if "error" in response:
            raise Refused(f"{self.name} refused a request: {response['error']}")
        return response["result"]


class Shop:
    def __init__(
        self, servers: ServerProcesses, opening: Mapping[str, int], branch: ServerProcess | None
    ) -> None:
        since = datetime.now(UTC)
        self.tills = [Program(name, servers, since, branch) for name in ("till-1", "till-2")]
        self.web = Program("web", servers, since, branch)
        self.programs = [*self.tills, self.web]
        self.shelf = Counter(opening)
        """The units that are physically in the shop, by SKU."""
        self.counts = dict.fromkeys(["till_sales", "returns", "web_orders", "turned_away"], 0)
        self._parcel: Movement | None = None
        """The latest web order. It stays open until the next one, so that faults meet it."""

    async def start(self) -> None:
        for program in self.programs:
            await program.start()

    async def kill(self) -> None:
        for program in self.programs:
            await program.kill()

    async def trade(self, invoices: Iterable[Movement]) -> None:
        """Enter each invoice once. The programs take turns, and work at the same time."""
        queues: dict[Program, list[Movement]] = {program: [] for program in self.programs}
        turns = {"purchase": cycle(self.programs), "receive": cycle(self.tills)}
        for invoice in invoices:
            queues[next(turns[invoice.kind])].append(invoice)
        async with anyio.create_task_group() as group:
            group.start_soon(self._trade_online, queues[self.web])
            for till in self.tills:
                group.start_soon(self.trade_at, till, queues[till])

    async def trade_at(self, till: Program, invoices: Iterable[Movement]) -> None:
        """Serve the customers of one till. A refusal ends the example as a failure."""
        for invoice in invoices:
            if invoice.kind == "purchase":
                await till.ask("sell", invoice.reference, invoice.lines)
                self.shelf.subtract(invoice.lines)
                self.counts["till_sales"] += 1
            else:
                await till.ask("take_back", invoice.reference, invoice.lines)
                self.shelf.update(invoice.lines)
                self.counts["returns"] += 1

    async def _trade_online(self, invoices: list[Movement]) -> None:
        for served, invoice in enumerate(invoices):
            await self.ship_parcel()
            try:
                await self.web.ask("order", invoice.reference, invoice.lines)
            except Refused:  # The customers behind this one give up too.
                self.counts["turned_away"] += len(invoices) - served
                return
            self._parcel = invoice
            self.counts["web_orders"] += 1

    async def reconcile(self) -> None:
        """Stand in for the web shop's periodic job, whose next run makes up for a timeout."""
        for _ in range(RECONCILE_RETRIES):
            with suppress(Refused):
                await self.web.ask("reconcile")
                return
        await self.web.ask("reconcile")

    async def ship_parcel(self) -> None:
        if self._parcel is not None:
            await self.web.ask("ship", self._parcel.reference, self._parcel.lines)
            self.shelf.subtract(self._parcel.lines)
            self._parcel = None


async def wait_for_receipts(till: Program, timeout: float) -> list[str]:
    """Wait until a till has booked all receipts, or return the reasons why it cannot."""
    deadline = anyio.current_time() + timeout
    while waits := await till.ask("catch_up"):
        if "servers" not in waits or anyio.current_time() > deadline:
            return [f"{till.name} has unbooked receipts: {reason}" for reason in waits.values()]
        await anyio.sleep(1)
    return []


def split(invoices: list[Movement], parts: int) -> list[list[Movement]]:
    total = len(invoices)
    return [invoices[total * part // parts : total * (part + 1) // parts] for part in range(parts)]


async def run_distinv(*arguments: str) -> None:
    await anyio.run_process([sys.executable, "-m", "distinv", *arguments], stderr=None)
