"""Three servers use a custom election: the live server with the lowest id becomes the leader.

    python examples/scenarios/custom_election.py [--json]

The election is passed to each `Cluster` through `plugins=[…]`, together with an observer that
tracks each server's progress. To write your own, copy `examples/plugins/lowest_id_election.py`,
which has only the election.

The servers run in this process, on loopback. While a client sells mugs one at a time, the leader is
disconnected and later reconnected. The other servers elect a new leader, the client keeps selling,
and all three servers end up with the same stock.

With `--json`, the last line of output is a JSON report. The exit status is 0 if all checks pass.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import secrets
import sys
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import anyio
from attrs import define, field

from distinv import Cluster, InventoryClient, InventoryStore, hookimpl
from distinv.config import FaultSettings
from distinv.election.api import ElectionAction, ElectionContext, ElectionFactory, Nominate
from distinv.entry import Ballot, NodeId
from distinv.plugins.observer import ObserverContext, ObserverFactory
from distinv.runtime.observers import LeaderChanged, Progress
from distinv.runtime.verification import verify
from distinv.transport.faulty import Cuts, faulty
from distinv.transport.udp import open_udp

SERVERS = 3
MUGS = 100


class LowestId:
    """Nominates the voter with the lowest id, then the next voter if no leader emerges.

    All servers make the same choice, so they need not exchange messages. The methods do no I/O: the
    core passes in the current time and calls `on_deadline` when `deadline` is reached.
    """

    def __init__(self, context: ElectionContext, tally: Tally) -> None:
        self._self_id = context.self_id
        self._random = context.random
        self._timeout_us = 4 * context.timing.election_answer_us
        self._tally = tally
        self._voters: Sequence[NodeId] = ()
        self._suspected: NodeId | None = None
        self._turn = 0
        self._deadline: int | None = None

    def on_members(self, voters: Sequence[NodeId], now: int) -> Iterable[ElectionAction]:
        self._voters = voters
        if self._self_id not in voters:
            self._deadline = None
        return ()

    def on_suspect(self, leader: NodeId | None, now: int) -> Iterable[ElectionAction]:
        self._suspected = leader
        return self._nominate(now) if self._deadline is None else ()

    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> Iterable[ElectionAction]:
        self._suspected = None
        self._turn = 0
        self._deadline = None
        return ()

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[ElectionAction]:
        return ()  # This election uses no messages.

    def deadline(self) -> int | None:
        return self._deadline

    def on_deadline(self, now: int) -> Iterable[ElectionAction]:
        due = self._deadline is not None and now >= self._deadline
        return self._nominate(now) if due else ()

    def _nominate(self, now: int) -> Iterable[ElectionAction]:
        candidates = [voter for voter in self._voters if voter != self._suspected]
        if self._self_id not in candidates:
            return ()
        nominee = candidates[self._turn % len(candidates)]
        self._turn += 1
        self._deadline = now + self._timeout_us + self._random.randrange(self._timeout_us)
        self._tally.nominations += 1
        return (Nominate(nominee),)


@define(eq=False)
class Tally:
    """Statistics shared by all servers in this process."""

    nominations: int = 0
    leaders: dict[NodeId, None] = field(factory=dict)
    """Every leader seen so far, as an ordered set."""
    seqs: dict[str, int] = field(factory=dict)
    """The last applied seq of each server, by server name."""
    changed: anyio.Event = field(factory=anyio.Event)

    async def wait_for_seq(self, seq: int) -> None:
        """Wait until every server has applied `seq`."""
        while len(self.seqs) < SERVERS or min(self.seqs.values()) < seq:
            self.changed = anyio.Event()
            await self.changed.wait()


@define
class ProgressObserver:
    """An observer that receives one server's events after each iteration of the server loop."""

    server_name: str
    tally: Tally

    def on_events(self, events: Sequence[object]) -> None:
        for event in events:
            if isinstance(event, Progress):
                self.tally.seqs[self.server_name] = event.seq
                self.tally.changed.set()
            elif isinstance(event, LeaderChanged) and event.leader is not None:
                self.tally.leaders[event.leader] = None


@define
class LowestIdPlugin:
    """The plugin object. Each hook returns the factories for one extension point, by name."""

    tally: Tally

    @hookimpl
    def distinv_elections(self) -> Mapping[str, ElectionFactory]:
        return {"lowest-id": lambda context: LowestId(context, self.tally)}

    @hookimpl
    def distinv_observers(self) -> Mapping[str, ObserverFactory]:
        def watcher(context: ObserverContext) -> ProgressObserver:
            return ProgressObserver(context.server_name, self.tally)

        return {"tally": watcher}


@define(eq=False)
class Server:
    """A server whose network links can be cut."""

    cluster: Cluster
    cuts: Cuts

    @classmethod
    def make(cls, name: str, data_dir: Path, tally: Tally) -> Server:
        cuts = Cuts()
        cluster = Cluster(
            name,
            data_dir=data_dir,
            expect=SERVERS,
            election="lowest-id",
            plugins=[LowestIdPlugin(tally)],
            transport=faulty(open_udp, FaultSettings(), cuts),
        )
        return cls(cluster, cuts)

    async def run(self, leave: anyio.Event) -> None:
        async with self.cluster:
            await self.cluster.ready()
            await leave.wait()


async def sell(inventory: InventoryClient, count: int) -> int:
    """Sell `count` mugs one at a time, and return the seq of the last sale."""
    seq = 0
    for _ in range(count):
        seq = (await inventory.ship({"MUG": 1}, reason="sold")).seq
    return seq


async def disconnect_leader(servers: Sequence[Server]) -> Server:
    """Cut the leader off from the other servers, in both directions."""
    while not (leading := [server for server in servers if server.cluster.is_leader]):
        await anyio.sleep(0.01)
    for other in servers:
        if other is not leading[0]:
            leading[0].cuts.cut(other.cluster.address)
    return leading[0]


async def run_servers_and_client(directory: Path) -> dict[str, object]:
    tally, leave = Tally(), anyio.Event()
    name = f"custom-election-{secrets.token_hex(4)}"
    servers = [
        Server.make(name, directory / f"node-{number}", tally) for number in range(1, SERVERS + 1)
    ]
    async with anyio.create_task_group() as tasks:
        for server in servers:
            tasks.start_soon(server.run, leave)
        async with InventoryClient(name) as inventory:
            await inventory.put_item("MUG", name="A mug")
            await inventory.receive({"MUG": MUGS}, reference="PO-1")
            await sell(inventory, MUGS // 4)
            cut = await disconnect_leader(servers)
            await sell(inventory, MUGS // 4)
            cut.cuts.heal()
            seq = await sell(inventory, MUGS // 4)
            digest = await inventory.digest()
        await tally.wait_for_seq(seq)
        leave.set()
    return report(directory, tally, digest.value)


def report(directory: Path, tally: Tally, digest: str) -> dict[str, object]:
    """Check the data directories of the stopped servers and return the report."""
    servers, sound = [], True
    for number in range(1, SERVERS + 1):
        sound &= not verify(directory / f"node-{number}").problems
        with InventoryStore(directory / f"node-{number}" / "store.sqlite3") as store:
            found = store.digest()
        servers.append({"name": f"node-{number}", "seq": found.seq, "digest": found.value})
    left = MUGS - 3 * (MUGS // 4)
    expected = hashlib.sha256(json.dumps([["MUG", left]]).encode()).hexdigest()[:16]
    equal = all(server["digest"] == digest == expected for server in servers)
    elected = tally.nominations > 0 and len(tally.leaders) > 1
    return {
        "verdict": "ok" if equal and elected and sound else "failed",
        "digest": digest,
        "servers": servers,
        "nominations": tally.nominations,
        "leaders": len(tally.leaders),
        "sold": MUGS - left,
    }


def main() -> int:
    parser = argparse.ArgumentParser(description="Run three servers with a custom election.")
    parser.add_argument("--json", action="store_true", help="print a JSON report at the end")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        found = anyio.run(run_servers_and_client, Path(directory))
    if arguments.json:
        print(json.dumps(found))
    else:
        print(f"sold {found['sold']} mugs under {found['leaders']} leaders,", end=" ")
        print(f"after {found['nominations']} nominations: {found['verdict']}")
    return 0 if found["verdict"] == "ok" else 1


if __name__ == "__main__":
    sys.exit(main())
