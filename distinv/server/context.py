"""What the parts of one server share."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

import msgspec
from attrs import define, frozen

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.core.node import Node
from distinv.entry import NodeId
from distinv.sharedlog.relay import Relay
from distinv.wire.endpoint import Endpoint
from distinv.wire.frame import SPEAKS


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


@frozen
class Context:
    """An engine gives this to its parts."""

    node: Node | Relay
    endpoint: Endpoint
    settings: Settings
    timing: Timing
    limits: Limits
    random: Random
    step: Callable[[events.Event, int], None]
    """`step(event, now)` gives the node an event and carries out its effects."""
    send: Callable[[NodeId, Any, int], None]
    """`send(to, message, now)`"""
    tell: Callable[[str, str], None]
    """`tell(text, level)` logs a line."""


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
