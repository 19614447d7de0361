"""Decide whether a closed port proves that a peer's process is gone.

Behind NAT or a rejecting firewall, a probe gets "port unreachable" although the peer is running.
A process ends only once, so a peer that is still there to be probed on a later occasion has shown
that its refusals mean nothing.

Invariant: a server takes each process to which it is linked for dead during one period at most.
This affects only speed, because the timeout for a silent leader still applies.
"""

from typing import NamedTuple

from distinv.config import Timing
from distinv.entry import NodeId
from distinv.wire.endpoint import Endpoint

_PEERS_MAX = 64
"""Only leaders are probed, so the oldest of so many entries is of a server that has left."""


class _Refusal(NamedTuple):
    boot: int
    at: int


class Refusals:
    def __init__(self, endpoint: Endpoint, timing: Timing) -> None:
        self._endpoint = endpoint
        # A heartbeat that was still under way can cancel a refusal. The next probes must count.
        self._period_us = timing.suspect_floor_us
        self._first: dict[NodeId, _Refusal] = {}
        """The first refusal of each peer's current process."""

    def record(self, peer: NodeId, now: int) -> None:
        boot = self._endpoint.boot_of(peer)
        first = self._first.get(peer)
        if not boot:  # Without a link, the process is unknown, and may be a new one.
            self._first.pop(peer, None)
        elif first is None or first.boot != boot:
            self._first[peer] = _Refusal(boot, now)
        if len(self._first) > _PEERS_MAX:
            del self._first[next(iter(self._first))]

    def are_credible(self, peer: NodeId, now: int) -> bool:
        first = self._first.get(peer)
        return first is None or now - first.at <= self._period_us
