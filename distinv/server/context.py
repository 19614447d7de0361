"""What the parts of one server share."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

import msgspec
from attrs import define, frozen

from distinv._util.field_types import TEXT_CHARS_MAX
from distinv.config import Limits, Timing
from distinv.core import events
from distinv.core.protocols import Holdout
from distinv.core.sequencer import Sequencer
from distinv.entry import Entry, NodeId
from distinv.wire.codec import encode
from distinv.wire.endpoint import Endpoint
from distinv.wire.frame import SPEAKS
from distinv.wire.messages import ORDERED


@define
class Settings:
    """Who this server is."""

    cluster_name: str
    server_name: str
    expect: int
    election_label: str
    preempt: bool = False
    put_back_us: int = 0
    """When it last set aside a state that its disk had been put back to; 0: none is there."""


def plugin_random(random: Random) -> Random:
    """Return a separate generator, so that a plugin cannot influence the core's random numbers."""
    return Random(random.getrandbits(64))


@frozen
class Context:
    """An engine gives this to its parts."""

    node: Sequencer
    endpoint: Endpoint
    settings: Settings
    timing: Timing
    limits: Limits
    random: Random
    step: Callable[[events.Event, int], None]
    """`step(event, now)` gives the node an event and carries out its effects."""
    update_situation: Callable[[], None]
    """Brings `Front.situation` up to date."""
    read_log: Callable[[int, int, int], list[Entry]]
    """`read_log(first, last, bytes_max)` reads entries from storage."""
    lines: list[events.Tell]
    """The log messages of the current turn."""

    def send(self, to: NodeId, message: Any, now: int) -> None:
        send = self.endpoint.send if type(message) in ORDERED else self.endpoint.send_now
        send(to, encode(message), now)

    def tell(self, text: str, level: str = "info") -> None:
        self.lines.append(events.Tell(level, text))


class Situation(msgspec.Struct, frozen=True):
    """What the front must know of consensus at this moment."""

    serving: bool
    handing_over: bool
    quorum: bool
    """A majority of the voters is heard."""
    leader: NodeId | None
    leader_address: tuple[str, int] | None
    dissolving: bool = False
    """This cluster gives way to another: its leader takes nothing any more."""
    protocol: int = SPEAKS[0]
    """While serving: the newest that every server speaks."""
    holdouts: tuple[Holdout, ...] = ()

    def explain_protocol(self, what: str, needed: int) -> str | None:
        """Return the error for a request that needs more than `protocol`.

        None means that the client should retry: a member is about to state its protocol.
        """
        old = [each for each in self.holdouts if 0 < each.protocol < needed]
        unknown = [each for each in self.holdouts if not each.protocol]
        if old:
            why = (
                f"server {old[0].name} speaks only protocol {old[0].protocol}: "
                "upgrade all servers first"
            )
        elif any(each.reached for each in unknown):
            return None
        elif unknown:
            why = (
                f"server {unknown[0].name} does not answer, so its protocol is unknown: "
                "start it, or remove it from the cluster"
            )
        else:
            why = f"a server speaks only protocol {self.protocol}: upgrade all servers first"
        return f"{what} needs protocol {needed}, but {why}"[:TEXT_CHARS_MAX]
