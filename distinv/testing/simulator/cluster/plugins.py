"""The plugins of a simulated server, and the check that it runs the ones that the log selects.

Besides the built-in plugins, a switch can name three others of each kind:

- "custom" works.
- "broken" is installed, but its factory raises.
- "missing" is installed nowhere.

The server `Plan.lacks_plugins` has only the built-in plugins.
"""

from collections.abc import Iterable, Sequence
from random import Random
from typing import NoReturn, Protocol

from distinv.election.api import ElectionFactory
from distinv.election.bully import Bully
from distinv.election.ring import Ring
from distinv.entry import NodeId
from distinv.multicast.api import Deliver, MulticastAction, MulticastFactory, Unicast
from distinv.multicast.fanout import Fanout, fanout
from distinv.multicast.group import GroupMulticast, group
from distinv.server.context import Settings
from distinv.server.engine import Engine
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.cluster.world import World
from distinv.testing.simulator.hostile import PlannedError
from distinv.wire.messages import JOIN_ONLY


class _Server(Protocol):
    world: World
    name: str
    number: int
    never_vote: bool
    engine: Engine | None

    @property
    def server_name(self) -> str: ...


class _CustomElection(Ring):
    """An election that can be told apart from the built-in ones by its class."""


class _CustomMulticast(Fanout):
    """A multicast that fails the run if it receives a message of another strategy or switch."""

    def __init__(self, server: _Server) -> None:
        self._server = server
        self.foreign = False

    @property
    def _tag(self) -> bytes:
        assert self._server.engine is not None
        return b"custom %d:" % self._server.engine.plugins.chosen.multicast.count

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Iterable[MulticastAction]:
        tagged = self._tag + body
        return [Unicast(peer, tagged) for peer in peers]

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[MulticastAction]:
        self.foreign |= not body.startswith(self._tag)  # The server would catch an exception.
        return [Deliver(source, body.removeprefix(self._tag))]


def _broken(context: object) -> NoReturn:
    raise PlannedError("this plugin is broken on purpose")


_ELECTION_CLASSES = {"bully": Bully, "ring": Ring, "custom": _CustomElection}
_MULTICAST_CLASSES = {"fanout": type(None), "group": GroupMulticast, "custom": _CustomMulticast}


class ServerPlugins:
    """The plugins that are installed on one server, and the ones that it is started with."""

    def __init__(
        self, server: _Server, election: ElectionFactory, multicast: MulticastFactory
    ) -> None:
        self._server = server
        world, plan = server.world, server.world.plan
        elections: dict[str, ElectionFactory] = {"bully": Bully, "ring": Ring}
        multicasts: dict[str, MulticastFactory] = {"fanout": fanout, "group": group}
        self._complete = plan.lacks_plugins != server.number
        if self._complete:
            elections["custom"] = _CustomElection
            multicasts["custom"] = lambda context: _CustomMulticast(server)
        labels = plan.election, plan.multicast
        random = Random(f"plugins {server.number} {world.seed}")
        if plan.mixed and random.random() < 0.7:
            labels = random.choice([*elections]), random.choice([*multicasts])
            election, multicast = elections[labels[0]], multicasts[labels[1]]
        if self._complete:
            elections["broken"] = multicasts["broken"] = _broken
        self.election, self.multicast = election, multicast
        self._labels, self._elections, self._multicasts = labels, elections, multicasts

    def settings(self) -> Settings:
        server = self._server
        return Settings(
            "shop",
            server.server_name,
            JOIN_ONLY if server.never_vote else server.world.plan.expect(server.number),
            self._labels[0],
            multicast_label=self._labels[1],
            elections=self._elections,
            multicasts=self._multicasts,
            trace_clock_ns=lambda: server.world.now * 1_000,
            is_trace_limited=False,
            never_vote=server.never_vote,
        )

    def on_exception(self, error: Exception) -> None:
        """Keep the run's first exception from a plugin, unless it is an injected fault."""
        world = self._server.world
        if isinstance(error.__cause__ or error, PlannedError):
            return
        if world.plugin_error is None:
            world.plugin_error = error

    def check(self, engine: Engine) -> None:
        """Check that the server runs the choice as of its last applied entry, or its fallback."""
        name, strategy = self._server.name, engine.multicaster.strategy
        if isinstance(strategy, _CustomMulticast) and strategy.foreign:
            raise SafetyViolation(f"the multicast of {name} got a message of another instance")
        index = engine.machine.position.index
        election, multicast = self._server.world.history.switches.chosen_at(index)
        if election:
            adapter = engine.consensus.election_adapter
            running = adapter.label, adapter.election
            self._compare(engine, "election", election, running, self._labels[0])
        if multicast:
            self._compare(
                engine, "multicast", multicast, (engine.plugins.multicast, strategy), "fanout"
            )

    def _compare(
        self, engine: Engine, kind: str, chosen: str, running: tuple[str, object], fallback: str
    ) -> None:
        name, (label, plugin) = self._server.name, running
        works = self._complete or chosen != "custom"
        expected = chosen if works else fallback
        classes = _ELECTION_CLASSES if kind == "election" else _MULTICAST_CLASSES
        if label != expected or type(plugin) is not classes.get(expected, type(plugin)):
            raise SafetyViolation(
                f"{name} runs the {kind} {label} ({type(plugin).__name__}) instead of {expected}; "
                f"the log selects {chosen} at entry {engine.machine.position.index}"
            )
        if works is (kind in engine.plugins.problems):
            reports = "a problem" if works else "no problem"
            raise SafetyViolation(f"{name} reports {reports} with the {kind} {chosen}")
