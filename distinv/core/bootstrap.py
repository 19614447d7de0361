"""Cluster bootstrap: how uninitialized servers form a cluster without any configuration.

A proposal consists of a cluster id and a voter set, and becomes the first entry of the log. A
server accepts at most one proposal at a time, and permanently rejects any other that it is offered.
Both decisions are durable.

The cluster exists as soon as a majority of the proposed voters has accepted. Any of them may be the
first to notice, so any acceptor can finish the work of a proposer that crashed. A server abandons
an accepted proposal only when rejections have made a majority impossible.

Before it proposes, a server listens for an existing cluster for a whole discovery window. The
window advances only while the server is announcing itself, which requires a durable id and a
process that is not paused. The server skips the window if all expected servers are present and it
cannot form the cluster without their consent.

This state machine does no I/O. `Node` makes its records durable before sending its responses.
"""

from __future__ import annotations

from random import Random
from typing import TypeAlias

from attrs import define, frozen

from distinv.config import Limits, Timing
from distinv.core.quorum import can_win, is_quorum
from distinv.entry import ClusterId, NodeId, Voter, VoterSet
from distinv.storage.api import BootstrapRecord
from distinv.transport.api import Address
from distinv.wire.messages import Beacon, BootstrapOffer, BootstrapReply

_ATTEMPTS_WITHOUT_BACKOFF = 3
"""Number of abandoned proposals before the backoff starts to grow. A few are normal when several
servers propose at once.
"""
_DOUBLINGS_MAX = 12
_WINDOW_STEPS = 6
"""Number of steps in the discovery window. The window advances one step at a time, so a pause of
the process uses up only one step instead of the whole window.
"""


@define
class _UninitializedPeer:
    """Another server that does not belong to a cluster yet."""

    name: str
    expect: int
    sees: tuple[int, ...]
    last_seen: int
    address: Address | None


@frozen
class Persist:
    """Action: make this bootstrap state durable."""

    record: BootstrapRecord


@frozen
class SendResponse:
    """Action: send the response once all earlier records are durable."""

    to: NodeId
    message: BootstrapReply


@frozen
class SendOffer:
    to: NodeId
    message: BootstrapOffer


@frozen
class ProposalChosen:
    """Action: start the log with this proposal, which a majority has accepted."""

    proposal: VoterSet


@frozen
class LogMessage:
    level: str
    text: str


BootstrapAction: TypeAlias = Persist | SendResponse | SendOffer | ProposalChosen | LogMessage


def odd_voters(members: int, voters_max: int) -> int:
    """Return the largest odd number of voters that is possible with `members` servers."""
    usable = min(members, voters_max)
    return usable if usable % 2 else max(1, usable - 1)


class Bootstrap:
    """Bootstrap state of one uninitialized server."""

    def __init__(
        self,
        self_id: NodeId,
        server_name: str,
        cluster_name: str,
        expect: int,
        record: BootstrapRecord,
        *,
        timing: Timing,
        limits: Limits,
        random: Random,
        now: int,
        joins: int = 0,
    ) -> None:
        """`joins` is the id of the existing cluster to join, or 0 if none is known."""
        self._self_id = self_id
        self._server_name = server_name
        self._cluster_name = cluster_name
        self._expect = expect
        self._timing = timing
        self._limits = limits
        self._random = random
        self.accepted = record.accepted
        self._rejected: list[int] = list(record.refused)
        self._agreed: list[NodeId] = []
        self._denied: list[NodeId] = []
        self._accepted_durable = record.accepted is not None
        self._uninitialized: dict[NodeId, _UninitializedPeer] = {}
        self._existing = self._joins = 0 if record.accepted is not None else joins
        self._last_contact_at = now
        """Time of the last contact with other servers. A contact is a response to a proposal, or a
        beacon from the cluster that this server wants to join.
        """
        self._step_us = timing.discovery_window_us // _WINDOW_STEPS
        self._steps_left = _WINDOW_STEPS
        self._propose_at = now + self._step_us
        """Time of the next attempt to propose, or of the next step of the discovery window."""
        self._abandoned = 0
        """Number of abandoned proposals, which determines the backoff. It is reset when a peer
        newly discovers this server.
        """
        self._backoff_until = now
        """Earliest time of the next proposal. Rapid retries would fill up the list of rejected
        proposals.
        """
        self._offer_at = now
        self._waiting_logged_at = 0
        self._alarm_at = now

    # --- public state -------------------------------------------------------------------------

    @property
    def cluster_id(self) -> int:
        """Id of the cluster that this server is bootstrapping or, failing that, trying to join."""
        return self.accepted.cluster_id if self.accepted is not None else self._existing

    @property
    def sees(self) -> tuple[int, ...]:
        """The servers with which this server would bootstrap a cluster."""
        return () if self._existing else tuple(sorted(self._uninitialized))

    def record(self) -> BootstrapRecord:
        return BootstrapRecord(self.accepted, tuple(self._rejected))

    def deadline(self) -> int:
        return self._offer_at if self.accepted is not None else self._propose_at

    # --- events -------------------------------------------------------------------------------

    def on_beacon(
        self, source: NodeId, beacon: Beacon, now: int, address: Address | None = None
    ) -> list[BootstrapAction]:
        """Handle a beacon from another server with this cluster name, received from `address`."""
        if beacon.cluster_id:
            self._uninitialized.pop(source, None)
            return self._on_cluster(beacon, now)
        self._forget_at(address, source)
        if source in self._uninitialized or len(self._uninitialized) < self._limits.servers_max:
            before = self._uninitialized.get(source)
            lists_us = self._self_id in beacon.blank_peers
            if (
                lists_us
                and self._abandoned
                and (before is None or self._self_id not in before.sees)
            ):
                # Reset the backoff: that server may have been waiting for another cluster until
                # now.
                self._abandoned, self._backoff_until = 0, now
                self._propose_at = min(self._propose_at, now + self._timing.retry_us)
            self._uninitialized[source] = _UninitializedPeer(
                beacon.server_name, beacon.expect, beacon.blank_peers, now, address
            )
            if self._odd(self._expect) > 1 and len(self._uninitialized) + 1 >= self._expect:
                # Skipping the rest of the window is safe, because a server that knows of an
                # existing cluster rejects the proposal.
                self._steps_left = 0
                self._propose_at = min(self._propose_at, max(now, self._backoff_until))
            if before is None:
                found = len(self._uninitialized) + 1
                awaited = f" of {self._expect}" if self._expect else ""
                return [
                    LogMessage(
                        "info", f"found server {beacon.server_name} ({found}{awaited} so far)"
                    )
                ]
        return []

    def _on_cluster(self, beacon: Beacon, now: int) -> list[BootstrapAction]:
        """Handle a beacon from an existing cluster that has our cluster name.

        The server joins the first cluster that it discovers. It switches to another cluster only if
        the first has long been silent and the other has a leader. The server never switches away
        from the cluster given as `joins`, which may be the cluster that it belonged to before a
        reset.
        """
        silent = now - self._last_contact_at > self._timing.link_idle_us
        other = beacon.leader and silent and self._existing != self._joins
        if beacon.cluster_id == self._existing:
            self._last_contact_at = now
        elif self.accepted is None and (not self._existing or other):
            self._existing, self._last_contact_at = beacon.cluster_id, now
            return [LogMessage("info", f"found cluster {beacon.cluster_id:016x}, joining it")]
        return []

    def wait(self, now: int) -> None:
        """Postpone bootstrapping while an incompatible server uses the same cluster name.

        That server can neither join the new cluster nor safely be left out.
        """
        self._propose_at = max(self._propose_at, now + self._peer_timeout_us)

    def _forget_at(self, address: Address | None, source: NodeId) -> None:
        """Forget any other server that was seen at `address`.

        Only one process can run at an address, so the earlier server must have lost its disk and
        its id. If it were kept, the machine would be counted twice, and an id that no longer exists
        would get a vote.
        """
        if address is None:
            return
        for node, peer in list(self._uninitialized.items()):
            if peer.address == address and node != source:
                del self._uninitialized[node]

    def on_offer(self, source: NodeId, proposal: VoterSet, now: int) -> list[BootstrapAction]:
        """Accept an offered proposal, or reject it permanently."""
        if proposal.cluster_name != self._cluster_name or self._self_id not in proposal.ids:
            return []
        if not self._well_formed(proposal):
            return []
        cluster_id = proposal.cluster_id
        if self.accepted is not None and self.accepted.cluster_id == cluster_id:
            return [SendResponse(source, BootstrapReply(cluster_id, True, None))]
        if cluster_id in self._rejected:
            return [SendResponse(source, BootstrapReply(cluster_id, False, self.accepted))]
        if self.accepted is not None:
            return self._reject(source, cluster_id)
        if self._existing not in (0, cluster_id):
            return self._reject(source, cluster_id)
        if self._expect and len(proposal.voters) != self._odd(self._expect):
            # Reject the proposal rather than ignore it, so that its proposer is free to propose
            # again.
            return [
                LogMessage(
                    "warning",
                    f"rejected a proposal: it has {len(proposal.voters)} voters, but "
                    f"expect={self._expect} requires {self._odd(self._expect)}",
                ),
                *self._reject(source, cluster_id),
            ]
        if self._rejections_full():
            return []
        return [
            *self._accept(proposal, now),
            SendResponse(source, BootstrapReply(cluster_id, True, None)),
        ]

    def on_response(
        self, source: NodeId, answer: BootstrapReply, now: int
    ) -> list[BootstrapAction]:
        """Handle a voter's response to the proposal that this server has accepted."""
        accepted = self.accepted
        if accepted is None or answer.cluster_id != accepted.cluster_id:
            return []
        if source not in accepted.ids or source in self._agreed or source in self._denied:
            return []
        self._last_contact_at = now
        if answer.accepted:
            self._agreed.append(source)
            return self._check_majority()
        self._denied.append(source)
        if can_win([accepted.ids], self._denied):
            return []
        actions = self._abandon(accepted, now)
        if answer.rival is not None:
            actions += self._accept_rival(answer.rival, now)
        return actions

    def on_dissolved(self, cluster_id: int, now: int) -> list[BootstrapAction]:
        """Stop waiting for a cluster that has been dissolved."""
        if self.accepted is not None and self.accepted.cluster_id == cluster_id:
            return self._abandon(self.accepted, now)
        if self._existing == cluster_id:
            self._existing = 0
            self._steps_left, self._propose_at = _WINDOW_STEPS, now + self._step_us
            return [
                LogMessage("info", f"cluster {cluster_id:016x} was dissolved; looking for another")
            ]
        return []

    def on_durable(self) -> list[BootstrapAction]:
        """Count this server's own acceptance, which is now durable."""
        if self.accepted is None:
            return []
        self._accepted_durable = True
        return self._check_majority()

    def on_deadline(self, now: int, *, announces: bool = True) -> list[BootstrapAction]:
        """Take the next bootstrap step: resend a proposal, keep waiting for peers, or propose a
        cluster.

        `announces` is true if this server is sending beacons. The discovery window advances only
        then, because an existing cluster needs a beacon to respond to.
        """
        if self.accepted is not None:
            if now < self._offer_at:
                return []
            self._offer_at = now + self._timing.retry_us
            if chosen := self._check_majority():
                # This happens to a sole voter that crashed after its acceptance became durable.
                return chosen
            answered = (*self._agreed, *self._denied, self._self_id)
            offers = [
                SendOffer(voter, BootstrapOffer(self.accepted))
                for voter in self.accepted.ids
                if voter not in answered
            ]
            return [*offers, *self._warn_if_stuck(now)]
        if now < self._propose_at:
            return []
        if self._steps_left and announces:
            self._steps_left -= 1
        if self._steps_left:
            on_time = now - self._propose_at < self._step_us // 2
            self._propose_at = (self._propose_at if on_time else now) + self._step_us
            return []
        return self._maybe_propose(now)

    # --- steps --------------------------------------------------------------------------------

    @property
    def _peer_timeout_us(self) -> int:
        """Length of silence after which an uninitialized peer is considered gone."""
        return 4 * self._timing.beacon_unjoined_us + self._timing.discovery_window_us

    def _maybe_propose(self, now: int) -> list[BootstrapAction]:
        self._propose_at = (
            now + self._timing.retry_us + self._random.randrange(self._timing.retry_us)
        )
        if self._existing or self._rejections_full():
            return self._warn_if_stuck(now)
        stale = now - self._peer_timeout_us
        self._uninitialized = {
            node: peer for node, peer in self._uninitialized.items() if peer.last_seen > stale
        }
        ready = [
            node for node, peer in self._uninitialized.items() if peer.expect in (0, self._expect)
        ]
        found = sorted([*ready, self._self_id])
        if len(found) < self._expect:
            if now - self._waiting_logged_at < self._timing.beacon_us:
                return []
            self._waiting_logged_at = now
            return [
                LogMessage("info", f"waiting for servers: found {len(found)} of {self._expect}")
            ]
        if found[0] != self._self_id:
            # Only the lowest id proposes. If that server crashes, it expires from the list above.
            return []
        members = found[: self._expect] if self._expect else found
        voters = tuple(
            Voter(
                node, self._server_name if node == self._self_id else self._uninitialized[node].name
            )
            for node in members[: self._odd(len(members))]
        )
        cluster_id = ClusterId(self._random.randrange(1, 1 << 63))
        proposal = VoterSet(self._cluster_name, cluster_id, voters)
        return [
            LogMessage("info", "proposing the cluster: " + ", ".join(each.name for each in voters)),
            *self._accept(proposal, now),
        ]

    def _warn_if_stuck(self, now: int) -> list[BootstrapAction]:
        """Log a warning if bootstrap seems stuck; only an operator can resolve that."""
        waited_us = now - self._last_contact_at
        full = self.accepted is None and not self._existing
        if now < self._alarm_at or not (full or waited_us > self._timing.link_idle_us):
            return []
        self._alarm_at = now + self._timing.alarm_us
        seconds = waited_us // 1_000_000
        if self.accepted is not None:
            answered = (*self._agreed, *self._denied, self._self_id)
            silent = [each.name for each in self.accepted.voters if each.node not in answered]
            text = (
                f"cannot bootstrap the cluster: no response from {', '.join(silent)} for "
                f"{seconds} s. If those servers are running but have lost their data "
                "directories, remove this server's data directory as well; it holds no data yet"
            )
        elif self._existing:
            text = (
                f"waiting for cluster {self._existing:016x}: none of its servers has been seen "
                f"for {seconds} s. If that cluster is permanently gone, restart this server and "
                "all others that are waiting for it, and they will bootstrap a new cluster"
            )
        else:
            text = (
                "this server has rejected too many bootstrap proposals to take part in another. "
                "It holds no data yet: stop it, remove its data directory, and start it again"
            )
        return [LogMessage("warning", text)]

    def _accept(self, proposal: VoterSet, now: int) -> list[BootstrapAction]:
        self.accepted = proposal
        self._accepted_durable = False
        self._agreed, self._denied = [], []
        self._offer_at = self._last_contact_at = now
        return [Persist(self.record())]

    def _reject(self, source: NodeId, cluster_id: int) -> list[BootstrapAction]:
        if self._rejections_full():
            return []
        self._rejected.append(cluster_id)
        return [
            Persist(self.record()),
            SendResponse(source, BootstrapReply(cluster_id, False, self.accepted)),
        ]

    def _rejections_full(self) -> bool:
        """Return whether the list of rejected proposals is full.

        A server with a full list must not accept proposals either. It may have to abandon an
        accepted proposal later, and would have no room to record that rejection.
        """
        return len(self._rejected) >= self._limits.bootstrap_rejections_max

    def _abandon(self, accepted: VoterSet, now: int) -> list[BootstrapAction]:
        """Reject the proposal that this server accepted earlier, because it can no longer win.

        The server is then free to accept another proposal.
        """
        self._rejected.append(accepted.cluster_id)
        self.accepted = None
        self._accepted_durable = False
        self._abandoned += 1
        doublings = min(max(0, self._abandoned - _ATTEMPTS_WITHOUT_BACKOFF), _DOUBLINGS_MAX)
        self._backoff_until = now + self._random.randrange(self._timing.campaign_us << doublings)
        self._propose_at = self._backoff_until
        return [
            LogMessage("info", "the proposed cluster can no longer get a majority; starting over"),
            Persist(self.record()),
        ]

    def _accept_rival(self, rival: VoterSet, now: int) -> list[BootstrapAction]:
        usable = (
            not self._rejections_full()
            and rival.cluster_name == self._cluster_name
            and self._self_id in rival.ids
            and rival.cluster_id not in self._rejected
            and self._well_formed(rival)
            and self._existing in (0, rival.cluster_id)
            and (not self._expect or len(rival.voters) == self._odd(self._expect))
        )
        return self._accept(rival, now) if usable else []

    def _check_majority(self) -> list[BootstrapAction]:
        accepted = self.accepted
        if accepted is None or not self._accepted_durable:
            return []
        if not is_quorum([accepted.ids], [*self._agreed, self._self_id]):
            return []
        return [ProposalChosen(accepted)]

    def _odd(self, members: int) -> int:
        return odd_voters(members, self._limits.voters_max)

    def _well_formed(self, proposal: VoterSet) -> bool:
        ids = proposal.ids
        return (
            0 < len(ids) <= self._limits.voters_max
            and len(ids) % 2 == 1
            and list(ids) == sorted(set(ids))
            and proposal.cluster_id > 0
        )
