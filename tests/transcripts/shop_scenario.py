"""Commands for transcripts with complete servers and a client, the till.

These transcripts show the messages between the till and the servers, and the changes to the log.
Messages between servers are hidden, because other transcripts cover them.
"""

from typing import get_args

import words
from record import TIMEOUT_MS, Record, settle
from recorder import Recorder
from script import ScriptError, duration_ms, expect
from shop import ShopNetwork, ShopServer
from words import letter, node_of

from distinv.api import calls, query_builders
from distinv.api.calls import Call
from distinv.client.open_calls import Completion
from distinv.core.events import Submit
from distinv.entry import EntryKind
from distinv.inventory.protocol import query_results
from distinv.inventory.protocol.commands import PutItem, Receive, Ship, decode_command_untrusted
from distinv.inventory.protocol.outcomes import Accepted, TextRejection, decode_outcome
from distinv.wire import messages
from distinv.wire.batch import SessionCommand, decode_batch

_SHOWN = {
    "OpenSession",
    "SessionOpened",
    "Request",
    "Reply",
    "Requests",
    "Replies",
    "RequestNotAppended",
    "Answer",
    "QueryFailed",
}
_HIDDEN = {kind.__name__ for kind in get_args(messages.Message)} - _SHOWN


class ShopScenario:
    """Servers a, b, c, … with the bully election, and the client `till`."""

    def __init__(self) -> None:
        self._shop: ShopNetwork | None = None
        self._recorder: Recorder | None = None
        self.record = Record(lambda: self._shop.now if self._shop is not None else 0)
        self._calls: dict[int, str] = {}

    @property
    def shop(self) -> ShopNetwork:
        if self._shop is None:
            raise ScriptError("a transcript must begin with 'shop'")
        return self._shop

    @property
    def recorder(self) -> Recorder:
        assert self._recorder is not None
        return self._recorder

    def _server(self, name: str, *, alive: bool = True) -> ShopServer:
        server = self.shop.servers.get(node_of(name))
        if server is None:
            raise ValueError(f"there is no server {name}")
        if alive and not server.alive:
            raise ValueError(f"{name} is down")
        return server

    def do_shop(self, count: str) -> None:
        if self._shop is not None:
            raise ScriptError("the shop already exists")
        self._shop = shop = ShopNetwork(int(count), self.record, self._on_till_turn)
        self._recorder = Recorder(shop, self.record, "bully", describe)
        self._recorder.hidden = set(_HIDDEN)

    def do_show(self, *kinds: str) -> None:
        self.recorder.hidden.difference_update(kinds)

    def do_hide(self, *kinds: str) -> None:
        self.recorder.hidden.update(kinds)

    # --- time ---------------------------------------------------------------------------------

    def do_tick(self, time: str) -> None:
        self.shop.run_ms(duration_ms(time))

    def do_run(self, until: str, who: str, what: str = "") -> None:
        """Advance time until a condition holds: `run until quiet`, `run until b serves` or `run
        until till answered`.
        """
        expect(until == "until", "expected 'run until'")
        if who == "quiet":
            settle(self.record, self.shop.run_ms)
            return
        if (who, what) == ("till", "answered"):
            came = self.shop.run_ms(TIMEOUT_MS, lambda: not self._calls)
        else:
            servers = [*self.shop.servers.values()] if who == "any" else [self._server(who)]
            expect(what == "serves", "expected 'run until NAME serves'")
            came = self.shop.run_ms(TIMEOUT_MS, lambda: any(server.serves for server in servers))
        assert came, f"timed out after {TIMEOUT_MS} ms"

    # --- the till -----------------------------------------------------------------------------

    def do_put(self, sku: str) -> None:
        self._call(f"put {sku}", calls.put_item(sku))

    def do_receive(self, sku: str, quantity: str) -> None:
        self._call(f"receive {sku} {quantity}", calls.receive({sku: int(quantity)}))

    def do_ship(self, sku: str, *quantities: str) -> None:
        """Submit one command for each quantity, all in the same turn."""
        for quantity in quantities:
            self._submit(f"ship {sku} {quantity}", calls.ship({sku: int(quantity)}))
        self.shop.till.turn()

    def _call(self, text: str, call: Call[object]) -> None:
        self._submit(text, call)
        self.shop.till.turn()

    def _submit(self, text: str, call: Call[object]) -> None:
        session, now = self.shop.till.session, self.shop.now
        self._calls[session.submit(call.encode(), now, now + TIMEOUT_MS * 1_000)] = text

    def _on_till_turn(self) -> None:
        completions = self.shop.till.completions
        for call in list(completions):
            self._on_completion(completions.pop(call))

    def _on_completion(self, completion: Completion) -> None:
        text = self._calls.pop(completion.call)
        if completion.error is not None:
            self.record.say(f"till    {text}: {type(completion.error).__name__}")
            return
        assert isinstance(completion.value, bytes)
        outcome = decode_outcome(completion.value)
        if isinstance(outcome, Accepted):
            self.record.say(f"till    {text}: accepted with seq {outcome.seq}")
        else:
            code = outcome.code if isinstance(outcome, TextRejection) else type(outcome).__name__
            self.record.say(f"till    {text}: rejected, {code}")

    # --- servers and network ------------------------------------------------------------------

    def do_crash(self, name: str) -> None:
        self._server(name).crash()
        self.record.say(f"{name}       crashes")

    def do_restart(self, name: str) -> None:
        server = self._server(name, alive=False)
        expect(not server.alive, f"{name} is still running")
        server.start()
        self.recorder.forget(server)
        self.record.say(f"{name}       starts, log to {words.position(server.node.log.last)}")

    def do_transfer(self, source: str, arrow: str, target: str) -> None:
        expect(arrow == "->", "transfer a -> b")
        server = self._server(source)
        server.engine.transfer(node_of(target), self.shop.now)
        server.turn()

    def do_cut(self, source: str, arrow: str, target: str) -> None:
        one, other = (self.shop.address_of(node_of(name)) for name in (source, target))
        expect(arrow in ("->", "<->"), "cut a -> b, or cut a <-> b")
        self.shop.blocked.add((one, other))
        if arrow == "<->":
            self.shop.blocked.add((other, one))

    def do_heal(self) -> None:
        self.shop.blocked.clear()

    def do_smuggle(self, name: str, number: str) -> None:
        """Append a duplicate of command `number` from this leader's log."""
        server = self._server(name)
        expect(server.serves, f"{name} is not serving")
        for entry in server.durable:
            batch = decode_batch(entry.payload) if entry.kind == EntryKind.COMMANDS else ()
            for command in batch:
                if isinstance(command, SessionCommand) and command.number == int(number):
                    effects = server.node.step(Submit((command,)), self.shop.now)
                    assert not effects, "only a leader accepts commands"
                    server.turn()
                    return
        raise ValueError(f"the log of {name} has no command {number}")

    # --- inspection ---------------------------------------------------------------------------

    def do_logs(self, first: str = "1") -> None:
        """Show the durable logs, starting at index `first`."""
        for server in self.shop.servers.values():
            entries = server.durable[int(first) - 1 :]
            texts = [words.entry(entry, describe) for entry in entries]
            self.record.say(f"{letter(server.id)}  " + (" · ".join(texts) or "nothing"))

    def do_stock(self, sku: str) -> None:
        """Show the stock in each running server's store."""
        for name, on_hand in self._stock(sku).items():
            self.record.say(f"{name}       has {on_hand} {sku}")

    def _stock(self, sku: str) -> dict[str, int]:
        found: dict[str, int] = {}
        for server in self._living():
            answer = query_results.decode_query_result(
                server.machine.query(query_builders.level(sku).encode())
            )
            assert isinstance(answer, query_results.Levels), answer
            found[letter(server.id)] = answer.levels[0].on_hand
        return found

    def _living(self) -> list[ShopServer]:
        return [server for server in self.shop.servers.values() if server.alive]

    # --- checks -------------------------------------------------------------------------------

    def check_stock(self, sku: str, on_hand: str) -> None:
        found = self._stock(sku)
        assert set(found.values()) == {int(on_hand)}, f"the on-hand quantities are {found}"

    def check_answered(self) -> None:
        assert not self._calls, f"not answered: {', '.join(self._calls.values())}"

    def check_prefix(self) -> None:
        """Assert that each server's applied log is a prefix of the longest applied log."""
        logs = {letter(each.id): each.durable[: each.applied] for each in self._living()}
        longest = max(logs.values(), key=len)
        for name, log in logs.items():
            same = [each.hash for each in log] == [each.hash for each in longest[: len(log)]]
            assert same, f"{name} has applied a different log"

    def check_one_leader_per_ballot(self) -> None:
        assert not self.recorder.rivals, f"two leaders in {', '.join(self.recorder.rivals)}"

    def check_effects_once(self) -> None:
        """Assert that no command took effect twice, and that the inventory counted each command
        that took effect.
        """
        for server in self._living():
            twice = [number for (_, number), count in server.effects.items() if count > 1]
            assert not twice, f"{letter(server.id)}: numbers {twice} took effect twice"
            counted = server.machine.seq
            assert counted == len(server.effects), f"{letter(server.id)} counts {counted} commands"


def describe(command: bytes) -> str:
    """Return a short description of an inventory command."""
    operations = decode_command_untrusted(command).operations
    return " and ".join(_operation(each) for each in operations)


def _operation(operation: object) -> str:
    if isinstance(operation, PutItem):
        return f"put {operation.sku}"
    if isinstance(operation, Receive | Ship):
        verb = type(operation).__name__.lower()
        return f"{verb} " + ", ".join(f"{line.sku} {line.quantity}" for line in operation.lines)
    return type(operation).__name__
