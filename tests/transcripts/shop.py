"""Complete servers and one client on a virtual network, in the form that the recorder observes.

The servers already belong to a cluster, so that a transcript need not show the bootstrap.
"""

from collections import Counter
from collections.abc import Callable
from typing import Any

from record import Record
from support.core.core_builders import bootstrap_entry
from words import TILL, letter

from distinv.core.node import Node
from distinv.entry import Ballot, Entry, EntryKind, NodeId
from distinv.testing.virtual_hosts import Client, Server
from distinv.testing.virtual_network import VirtualNetwork
from distinv.transport.api import Address
from distinv.wire.batch import SessionCommand, decode_batch
from distinv.wire.codec import decode_untrusted
from distinv.wire.endpoint import Endpoint
from distinv.wire.events import Incoming


class ShopServer(Server):
    """Implements `recorder.Server`, and reports whether each command had an effect."""

    network: ShopNetwork
    not_appended, ready, failed = [], {}, []

    def start(self) -> None:
        self.effects: Counter[tuple[int, int]] = Counter()
        """Number of times that each (session, number) has taken effect since the start."""
        super().start()

    def turn(self) -> None:
        super().turn()
        self.network.on_step(self)

    def apply_next(self) -> None:
        entry = self.durable[self.applied]
        batch = decode_batch(entry.payload) if entry.kind == EntryKind.COMMANDS else ()
        commands = [each for each in batch if isinstance(each, SessionCommand)]
        lasts = {each.session: self.machine.last_number(each.session) for each in commands}
        super().apply_next()
        self.network.on_step(self)
        for command in commands:
            effect = "is a duplicate: no effect, the first result is kept"
            if lasts[command.session] == command.number - 1:
                lasts[command.session] = command.number
                effect = "takes effect"
                self.effects[command.session, command.number] += 1
            self.network.record.say(f"{letter(self.id)}       number {command.number} {effect}")

    @property
    def boot(self) -> int:
        return self.starts

    @property
    def log_lines(self) -> list[str]:
        return [line.text for line in self.lines if line.level != "debug"]

    @property
    def node(self) -> Node:
        return self.engine.node

    @property
    def applied(self) -> int:
        return self.machine.position.index if self.alive else 0

    @property
    def durable(self) -> list[Entry]:
        return self.storage._durable.entries

    @property
    def durable_promise(self) -> Ballot:
        return self.storage._durable.promised


class Till(Client):
    """The client, a point-of-sale till. It calls `ShopNetwork.on_till_turn` after each turn."""

    network: ShopNetwork
    hears_broadcasts = False

    def turn(self) -> None:
        super().turn()
        self.network.on_till_turn()


class ShopNetwork(VirtualNetwork):
    """The servers, with ids starting at 1, and the till. Implements `recorder.World`."""

    def __init__(self, count: int, record: Record, on_till_turn: Callable[[], None]) -> None:
        super().__init__(now=1_000_000)
        self.record = record
        self.on_till_turn = on_till_turn
        self.on_message: Callable[[str, NodeId, NodeId, Any], None] = lambda *_: None
        self.on_step: Callable[[ShopServer], None] = lambda _: None
        ids = [NodeId(number) for number in range(1, count + 1)]
        log = [bootstrap_entry(ids)]
        self.servers = {id: ShopServer(self, id, log, node=id, expect=count) for id in ids}
        for server in self.servers.values():
            server.start()
        self.till = Till(self, endpoint=self.endpoint(TILL))

    def endpoint(self, node: int, **options: Any) -> Endpoint:
        """Return an endpoint that reports every message that it receives."""
        endpoint = super().endpoint(node, **options)
        receive = endpoint.receive_untrusted

        def observed(data: bytes, address: Address, now: int) -> list[Incoming]:
            arrived = receive(data, address, now)
            for each in arrived:
                self.on_message("taken", each.peer, NodeId(node), decode_untrusted(each.body))
            return arrived

        endpoint.receive_untrusted = observed
        return endpoint

    def address_of(self, node: NodeId) -> Address:
        return (self.till if node == TILL else self.servers[node]).address

    def run_ms(self, ms: int, until: Callable[[], bool] | None = None) -> bool:
        return self.run(ms * 1_000, until)
