"""Misbehaving election plugins, which must neither violate safety nor prevent progress."""

from collections.abc import Iterable, Sequence

from distinv.election.api import (
    ElectionAction,
    ElectionContext,
    ElectionFactory,
    Nominate,
    SendElection,
)
from distinv.entry import Ballot, NodeId


class PlannedError(RuntimeError):
    """An exception that one of the simulator's own plugins raises as an injected fault."""


class _Hostile:
    """An election whose `act` runs on every event and at least every 10 ms."""

    def __init__(self, context: ElectionContext) -> None:
        self.context = context
        self.members: tuple[NodeId, ...] = ()
        self._next = 0

    def act(self, now: int) -> Iterable[ElectionAction]:
        return ()

    def on_suspect(self, leader: NodeId | None, now: int) -> Iterable[ElectionAction]:
        return self.act(now)

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[ElectionAction]:
        return self.act(now)

    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> Iterable[ElectionAction]:
        return self.act(now)

    def on_members(self, voters: Sequence[NodeId], now: int) -> Iterable[ElectionAction]:
        self.members = tuple(voters)
        return self.act(now)

    def on_deadline(self, now: int) -> Iterable[ElectionAction]:
        self._next = now + 10_000
        return self.act(now)

    def deadline(self) -> int | None:
        return self._next


class AlwaysMe(_Hostile):
    """An election that nominates its own server at every opportunity."""

    def act(self, now: int) -> Iterable[ElectionAction]:
        return [Nominate(self.context.self_id)]


class Anybody(_Hostile):
    """An election that nominates a random member and sends garbage to all members."""

    def act(self, now: int) -> Iterable[ElectionAction]:
        random = self.context.random
        actions: list[ElectionAction] = [
            SendElection(member, random.randbytes(20)) for member in self.members
        ]
        if self.members:
            actions.append(Nominate(random.choice(self.members)))
        return actions


class Silent(_Hostile):
    """An election that does nothing, so that only the watchdog can nominate a leader."""

    def deadline(self) -> int | None:
        return None


class Raising(_Hostile):
    """An election that raises an exception from every callback."""

    def act(self, now: int) -> Iterable[ElectionAction]:
        raise PlannedError("this election is broken on purpose")


class Strangers(_Hostile):
    """An election that nominates nodes that do not exist."""

    def act(self, now: int) -> Iterable[ElectionAction]:
        return [Nominate(NodeId(self.context.random.randrange(1, 1 << 63)))]


HOSTILE: dict[str, ElectionFactory] = {
    "always-me": AlwaysMe,
    "anybody": Anybody,
    "silent": Silent,
    "raising": Raising,
    "strangers": Strangers,
}
