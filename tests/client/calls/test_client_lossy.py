"""Randomized tests of the client's guarantees under packet loss, crashes and leader changes."""

from random import Random

import pytest
from support.client.client_world import MILLISECOND, SECOND, FakeServer, World
from support.sweeps import sweep

from distinv.entry import NodeId
from distinv.errors import OutcomeUnknown, Unavailable
from distinv.wire.messages import Message, Request


class Chaos:
    """Random faults and calls from one seed, followed by a healthy phase that decides all calls."""

    def __init__(self, seed: int, *, expiry: bool = False) -> None:
        self.random = Random(seed)
        self.expiry = expiry
        self.world = World(3, seed=seed, loss=self.random.choice((0.0, 0.05, 0.15, 0.3)))
        self.limbo: list[Request] = []
        """Requests in an isolated leader's log, some of which are committed later."""
        self.calls: dict[int, bytes] = {}
        self.issued = 0
        for server in self.world.servers:
            server.intercept = self.take

    def take(self, server: FakeServer, peer: NodeId, message: Message) -> bool:
        """Randomly reject a command, or append it without committing it or replying."""
        if not isinstance(message, Request) or self.world.leader != server.node:
            return False
        if self.random.random() < 0.05:
            self.limbo.append(message)
            return True
        if self.random.random() < 0.05:
            reason = self.random.choice(("overloaded", "no_leader", "no_quorum"))
            server.reject(peer, message.session, message.number, message.copy, reason)
            return True
        return False

    def run(self) -> None:
        for _ in range(60):
            for _ in range(self.random.randrange(6)):
                self.call()
            if self.random.random() < 0.3:
                self.fault()
            self.world.run_for(self.random.randrange(200 * MILLISECOND))
        self.heal()

    def call(self) -> None:
        self.issued += 1
        command = b"%d" % self.issued
        call = self.world.submit(command, seconds=self.random.choice((0.02, 0.5, 10)))
        self.calls[call] = command
        if self.random.random() < 0.1:
            if self.random.random() < 0.7:
                self.world.run_for(self.random.randrange(2 * MILLISECOND))
            if call not in self.world.completions:
                self.world.client.detach(call)
                del self.calls[call]

    def fault(self) -> None:
        world = self.world
        number = self.random.randrange(1, 4)
        server = world.by_node[number]
        match self.random.randrange(6):
            case 0 if server.alive:
                world.crash(number)
                world.refusing = self.random.random() < 0.5
                if world.leader == number:
                    world.leader = None
            case 1 if not server.alive:
                world.restart(number)
            case 2:
                world.lead(None, push=self.random.random() < 0.5)
            case 3 if server.alive:
                world.lead(number, push=self.random.random() < 0.7)
            case 4:
                world.cut ^= {server.address}
            case _ if self.limbo:
                world.log.apply(self.limbo.pop(self.random.randrange(len(self.limbo))))
        if self.expiry and self.random.random() < 0.2:
            world.log.expire_all()

    def heal(self) -> None:
        world = self.world
        world.cut.clear()
        for server in world.servers:
            server.intercept = None
            if not server.alive:
                world.restart(server.node)
        world.lead(2)
        world.answer(*(call for call in self.calls if call not in world.completions))
        self.issued += 1
        last = world.submit(b"%d" % self.issued, seconds=30)
        self.calls[last] = b"%d" % self.issued
        (end,) = world.answer(last)
        if not self.expiry:
            assert end.error is None
        for request in self.limbo:
            world.log.apply(request)

    def check(self) -> None:
        effects = self.world.log.effects
        order = [int(each) for each in effects]
        assert order == sorted(set(order)), "a command was applied twice or out of order"
        applied = set(effects)
        for call, command in self.calls.items():
            end = self.world.completions[call]
            if end.error is None:
                assert end.value == b"ok:" + command
                assert command in applied
            elif isinstance(end.error, Unavailable):
                assert command not in applied, "a command reported as not applied was applied"
            else:
                assert isinstance(end.error, OutcomeUnknown)
        assert not self.world.completions.keys() - self.calls.keys()


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(30), default=5))
def test_commands_apply_exactly_once_and_in_order(seed: int) -> None:
    chaos = Chaos(seed)
    chaos.run()
    chaos.check()
    assert chaos.world.log.opened == 1


@pytest.mark.parametrize("seed", sweep(range(100, 120), default=4))
def test_exactly_once_and_in_order_when_sessions_expire(seed: int) -> None:
    chaos = Chaos(seed, expiry=True)
    chaos.run()
    chaos.check()


@pytest.mark.slow
def test_same_seed_gives_same_run() -> None:
    def trace() -> tuple[int, int, list[bytes]]:
        chaos = Chaos(7)
        chaos.run()
        return chaos.world.now, chaos.world.sent, chaos.world.log.effects

    assert trace() == trace()


@pytest.mark.slow
def test_large_command_succeeds_despite_packet_loss() -> None:
    world = World(loss=0.2, seed=3)
    big = bytes(range(256)) * 1_200
    (end,) = world.answer(world.submit(big))
    assert end.value == b"ok:" + big
    assert world.log.effects == [big]
    assert world.now < 10 * SECOND + 10 * SECOND
