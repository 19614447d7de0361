"""A simulated client: the real session machine under a made-up shop's work."""

from __future__ import annotations

from random import Random

from attrs import define

from distinv.api import asks
from distinv.api.asks import Ask
from distinv.client.open_calls import Completion
from distinv.client.session import ClientSession
from distinv.client.stream import PendingCommand
from distinv.credentials import Credential, make_claims
from distinv.errors import (
    HistoryMismatch,
    OutcomeUnknown,
    PermissionDenied,
    Unavailable,
    VersionMismatch,
)
from distinv.inventory.protocol import queries
from distinv.inventory.protocol.commands import Command
from distinv.inventory.protocol.outcomes import State
from distinv.testing.reference.model import build
from distinv.testing.reference.operations import LevelKey
from distinv.testing.simulator.checkers import Pledge, SafetyViolation
from distinv.testing.simulator.drawing import LATER_SEEDS
from distinv.testing.simulator.model import Place
from distinv.testing.simulator.shop import CLOSING, LOCATIONS, OPENING, SKUS, Order, Shop
from distinv.testing.simulator.watcher import SimWatch
from distinv.testing.simulator.world import Process, World
from distinv.testing.virtual_network import BROADCAST
from distinv.wire.endpoint import Endpoint
from distinv.wire.keyring import make_credential, seal_for

_PATIENCES_US = (0, 0, 0, 50_000, 700_000, 1_500_000)
"""How long a run's clients wait for an answer; 0 for the client's own default."""


@define
class _Asked:
    what: LevelKey | int
    """A level, or the number of a reservation."""
    floor: Place
    linearizable: bool


class SimClient(Process):
    """Keeps a few calls under way until it is told to stop; then one last write and read."""

    def __init__(self, world: World, number: int) -> None:
        super().__init__(world, f"client-{number}", (f"10.0.1.{number + 1}", 6000))
        self._life = 0
        self._random = Random(f"work {number} {world.seed} {world.plan.stream}")
        self._calls: dict[int, Pledge | _Asked] = {}
        self._commands: dict[int, PendingCommand] = {}
        """The session's own record of each write under way: its number, once it has one."""
        patience = Random(f"patience {world.seed}").choice(_PATIENCES_US)
        self._deadline_us = world.plan.patience * world.timing.client_deadline_us
        self._patience_us = patience or self._deadline_us
        self._due = 0
        self.issued = 0
        """How many commands, in all of its lives."""
        self.answered = 0
        """The latest of them that has been answered."""
        self._keys = 0
        self._shop = Shop(self._random, world.history, any_command=world.seed >= LATER_SEEDS)
        self._watch = SimWatch(self.name, world.history, self._random) if not number else None
        """One of them is told whatever happens: more would be as many datagrams again."""
        self._watching = 0
        """The question that it waits on."""
        self._resend: list[Order] = []
        """The last keyed commands: sent again by the next life, which does not know."""
        self._final: list[int] = []
        self.session: ClientSession | None = None
        self.key: bytes | None = None
        """The cluster key that it uses, or that its credential was made with."""
        self.denied = False
        """Its name is revoked, or its key dropped: it cannot go on in this life."""
        self.predates_restore = False
        """In this life it may have seen what is lost, and then no server may serve it."""
        self.winding_up = False
        self.final_done = False
        self.problems: list[str] = []

    @property
    def now(self) -> int:
        """By its own monotonic clock."""
        return self.clock.read(self.world.now)

    def start(self) -> None:
        world = self.world
        self._life += 1
        self.who = f"{self.name}/{self._life}"
        random = Random(f"{self.who} {world.seed} {world.plan.stream}")
        endpoint = Endpoint(
            self_id=world.random_id(),
            boot=world.random_id(),
            seal=seal_for(self._secret()),
            random=random,
            timing=world.timing,
            limits=world.config.limits,
            payload_bytes=world.plan.payload_bytes,
        )
        self.session = ClientSession(
            cluster_name="shop",
            endpoint=endpoint,
            timing=world.timing,
            limits=world.config.limits,
            random=random,
            name=self.who,
            targets=lambda: [BROADCAST],
        )
        self.denied = self.predates_restore = False
        self.alive = True
        self._due = self.now
        self._calls.clear()
        self._commands.clear()
        if self._life == 1:
            for order in OPENING:
                self._submit(order, self._deadline_us)  # or there is nothing to work with
        for order in self._resend:
            self._submit(order)
        self._resend.clear()
        if self._watch is not None:
            self._watch.resume()
            self._look_on(self._watch)
        for _ in range(self.world.plan.callers):
            self._call_later()
        self.wake(world.now + 10)

    def _secret(self) -> bytes | Credential | None:
        """Some have the key, others a credential: a new one in each life."""
        world = self.world
        self.key = world.key if world.plan.sealed else None
        random = Random(f"credential {self.who} {world.seed}")
        if self.key is None or random.random() < 0.4:
            return self.key
        return make_credential(self.key, make_claims(self.who, "office"), random.randbytes(12))

    def crash(self) -> None:
        """The application dies; its next life sends its keyed commands again."""
        self.world.note(self.who, f"crashes with {len(self._calls)} calls under way")
        self.session = None
        self.stop()

    # --- work ---------------------------------------------------------------------------------

    def _call_later(self) -> None:
        think_us = self._random.randrange(self.world.plan.think_us)
        self.world.after(think_us, self._work, self._life)

    def _work(self, life: int) -> None:
        if life != self._life or self.session is None or self.winding_up:
            return
        if self._random.random() < 0.3:
            self._ask()
        else:
            self._submit(self._draw())
        self.wake(self.world.now + 5)

    def _draw(self) -> Order:
        chance = self._random.random()
        if chance < 0.05 and self._resend:
            return self._random.choice(self._resend)  # as who clicks twice
        if chance < 0.85:
            return self._shop.next()
        return self._draw_keyed()

    def _draw_keyed(self) -> Order:
        self._keys += 1
        order = self._shop.keyed(f"{self.name}-key-{self._keys}")
        self._resend = [*self._resend[-2:], order]
        return order

    def use_a_key(self, patience_us: int = 0) -> int:
        """For a command that the next life sends again; its place among those issued.

        Without `patience_us` it waits long enough for any disk.
        """
        self._submit(self._draw_keyed(), patience_us or self._deadline_us)
        self.wake(self.world.now + 5)
        return self.issued

    def _submit(self, order: Order, patience_us: int = 0) -> int:
        """Without `patience_us` its caller waits as all do, or gives up even earlier."""
        assert self.session is not None
        world = self.world
        if self.winding_up:
            patience_us = self._deadline_us
        now = self.now
        deadline = now + (patience_us or self._patience_us)
        self.issued += 1
        call = build(*order)
        data = call.encode()
        world.history.model.sent[data] = order
        number = self.session.submit(data, now, deadline, order.key)
        history, protocol = world.history, Command(call.operations).protocol
        agreed = history.agreed
        acquainted = history.acquainted() if protocol > agreed else None
        self._calls[number] = Pledge(
            self.who, self.issued, history.told, protocol, agreed, acquainted
        )
        command = self.session._calls.get(number)
        assert isinstance(command, PendingCommand)
        self._commands[number] = command
        if not patience_us and self._random.random() < world.plan.cancel:
            world.after(self._random.randrange(20_000), self._cancel, self._life, number)
        return number

    def _ask(self) -> int:
        assert self.session is not None
        world = self.world
        now = self.now
        what, ask = self._draw_question()
        linearizable = self.winding_up or self._random.random() < 0.8
        number = self.session.query(
            ask.encode(), now, now + self._deadline_us, linearizable=linearizable
        )
        self._calls[number] = _Asked(what, world.history.told, linearizable)
        return number

    def _draw_question(self) -> tuple[LevelKey | int, Ask[object]]:
        random = self._random
        if random.random() < 0.3:
            number = random.randrange(len(self.world.history.model.state.reservations) + 1) + 1
            return number, asks.get_reservation(number)
        level = random.choice(SKUS), random.choice(LOCATIONS)
        return level, asks.level(*level)

    def _look_on(self, watch: SimWatch) -> None:
        """As a client's `watch` does: the answer comes when there is something to tell."""
        assert self.session is not None
        timing, now = self.world.timing, self.now
        self._watching = self.session.query(
            watch.ask(),
            now,
            now + timing.client_deadline_us,
            linearizable=not watch.answered,
            patience_us=timing.watch_patience_us if watch.answered else 0,
        )

    def _cancel(self, life: int, call: int) -> None:
        if life == self._life and self.session is not None and call in self._calls:
            del self._calls[call]
            self.session.detach(call)
            self._call_later()
            self.wake(self.world.now)

    def wind_up(self) -> None:
        """No more work but one last write and one last read, which must succeed."""
        self.winding_up = True
        if self.denied and self.alive:
            self.crash()
        if not self.alive:
            self.start()
        self._final = [self._submit(CLOSING), self._ask()]
        self.wake(self.world.now)

    def write_and_read(self) -> None:
        """Once more after `wind_up`; `final_done` says when both calls have ended."""
        pending = self._final if self.alive else []
        self.final_done = False
        self.wind_up()
        self._final += pending

    def skip_opening(self) -> None:
        """For a client that comes late: the catalogue exists."""
        self._life, self.winding_up, self.who = 1, True, self.name

    def on_restore(self) -> None:
        """The history has been rewound: calls under way may be answered from the restored one."""
        self.predates_restore = True
        for call in self._calls.values():
            call.floor = min(call.floor, self.world.history.told)
            if isinstance(call, Pledge):
                call.agreed = min(call.agreed, self.world.history.agreed)
        if self._watch is not None:
            self._watch.on_restore()

    @property
    def session_id(self) -> int:
        """0 while it has none."""
        return 0 if self.session is None else self.session.session

    @property
    def idle(self) -> bool:
        return not self._calls and (self._watch is None or self._watch.up_to_date)

    # --- turns --------------------------------------------------------------------------------

    def turn(self) -> None:
        session, world, now = self.session, self.world, self.now
        assert session is not None
        arrived, self.inbox = self.inbox, []
        for data, source in arrived:
            session.receive(data, source, now)
        if now >= self._due:
            session.on_deadline(now)
        for target, data in session.flush(now):
            world.send(self.address, target, data)
        for address in session.probes():
            if world.nobody_at(address):
                world.after(400, self._refused, self._life, address)
        for completion in session.take_completions():
            self._on_completion(completion)
        self._due = session.deadline()
        self.wake(self.clock.when(self._due) + 20 + int(self._random.random() * 180))

    def _refused(self, life: int, address: tuple[str, int]) -> None:
        if life == self._life and self.session is not None:
            self.session.on_refused(address, self.now)
            self.wake(self.world.now)

    def _on_completion(self, completion: Completion) -> None:
        if self._watch is not None and completion.call == self._watching:
            self._on_news(self._watch, completion)
            return
        call = self._calls.pop(completion.call, None)
        command = self._commands.pop(completion.call, None)
        if call is None:
            raise SafetyViolation(f"{self.who}: call {completion.call} ended twice")
        if completion.call in self._final:
            self._final.remove(completion.call)
            if isinstance(completion.error, OutcomeUnknown) and self._has_expired(command):
                self._final.append(self._submit(CLOSING))
                self.wake(self.world.now + 5)
            elif completion.error is not None and not self._is_excused(completion.error):
                self.problems.append(f"{self.who}: the last call failed: {completion.error!r}")
            self.final_done = not self._final
        else:
            self._call_later()
        if completion.error is not None:
            if isinstance(completion.error, HistoryMismatch) and not self.predates_restore:
                raise SafetyViolation(f"{self.who} has a false alarm: {completion.error}")
            if isinstance(completion.error, PermissionDenied) and self.denied:
                self._begin_anew()
            elif isinstance(completion.error, VersionMismatch) and isinstance(call, Pledge):
                self.world.history.on_version_mismatch(call, str(completion.error))
            elif not isinstance(completion.error, (Unavailable, OutcomeUnknown)):
                raise SafetyViolation(f"{self.who}: {completion.error!r}")
            self.world.note(self.who, f"{type(completion.error).__name__}: {completion.error}")
            not_applied = Unavailable | PermissionDenied | VersionMismatch
            if isinstance(completion.error, not_applied) and command is not None:
                self.world.history.on_unavailable(command.stream.session, command.number)
            return
        assert isinstance(completion.value, bytes)
        if isinstance(call, Pledge):
            history = self.world.history
            history.on_answer(call, completion.session, completion.number, completion.value)
            self.answered = max(self.answered, call.issue)
            place = f"{completion.session:x}:{completion.number}"
            self.world.note(self.who, f"is answered {place}", text=False)
        else:
            self._on_answer(call, completion.value)

    def _is_excused(self, error: Exception) -> bool:
        """A call may fail after a restore, but not by a plain timeout."""
        return self.predates_restore and isinstance(error, HistoryMismatch | OutcomeUnknown)

    def _begin_anew(self) -> None:
        """Somebody gives it another credential."""
        if self.session is not None and not self.winding_up:
            self.world.after(0, self._replace, self._life)

    def _replace(self, life: int) -> None:
        if life == self._life and self.alive and not self.winding_up:
            self.crash()
            self.start()

    def _has_expired(self, command: PendingCommand | None) -> bool:
        """Its session has: by the log's time it was not used for a day, since a clock was wrong.
        Then nobody can say what became of the command, and the client goes on in another one."""
        sessions = self.world.history.model.sessions
        gone = command is not None and command.stream.session not in sessions
        return gone and not self.predates_restore

    def _on_news(self, watch: SimWatch, completion: Completion) -> None:
        if isinstance(completion.value, bytes):
            watch.on_answer(completion.value)
        elif isinstance(completion.error, PermissionDenied) and self.denied:
            self._begin_anew()
            return
        elif not isinstance(completion.error, Unavailable):
            raise SafetyViolation(f"{self.who} watches, and {completion.error!r}")
        self._look_on(watch)
        self.wake(self.world.now + 5)

    def _on_answer(self, asked: _Asked, value: bytes) -> None:
        floor = asked.floor if asked.linearizable else (0, 0)
        answer = queries.decode_answer(value)
        state: object = None
        match answer:
            case queries.Failure(code="unknown_item" | "unknown_location"):
                return
            case queries.Levels(levels=(row,)):
                state = row.on_hand, row.reserved, row.committed
            case queries.Reservations(reservations=(reservation,)):
                state = State(reservation.state).name.lower()
            case queries.Failure(code="unknown_reservation"):
                pass
            case _:
                raise SafetyViolation(f"{self.who}: {asked.what} was answered {answer}")
        self.world.history.on_read(self.who, asked.what, floor, answer.seq, state)
