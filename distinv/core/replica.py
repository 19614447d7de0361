"""What a server has for consensus, whatever its role: the promise, the voters, the commit rules.

The roles read and change it by these methods, each of which keeps the invariants of
docs/protocol.md. What is to be sent or written is collected here (`emit`, `hold`, `record`).
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Collection
from typing import Any, Protocol

from attrs import define

from distinv._util.throttle import Throttle
from distinv.config import Timing
from distinv.core.birth import Birth
from distinv.core.elector import Elector
from distinv.core.events import Committed, Effect, InvariantBroken, MembersChanged, Send
from distinv.core.failure import FailureDetector, LocalHealth
from distinv.core.protocols import Protocols, Spoken
from distinv.core.quorum import VoterSets, is_quorum
from distinv.core.reads import ReadQuestions, ReadRounds
from distinv.core.sequencer import Sequencer, Startup
from distinv.election.api import Election
from distinv.entry import NO_BALLOT, TERM_JUMP_MAX, Ballot, Entry, EntryKind, NodeId
from distinv.storage.api import (
    EntryRecord,
    PromiseRecord,
    TruncateRecord,
)
from distinv.wire.messages import BallotRefused, Promise

# --- campaigns --------------------------------------------------------------------------------
#
# What a node knows of campaigns, its own and others', since a leader was last heard.


_DOUBLINGS_MAX = 3
"""A campaign is two exchanges and two writes, each of which may take a second (`disk_stall_us`)."""


@define(eq=False)
class Campaigns:
    quiet_until: int
    """Another campaign has its time, or the own one failed: none is begun before."""
    late_until: int
    """Having slept, this node listens before it campaigns; but not again and again, or slow
    machines would never have a leader."""
    failed: int = 0
    """Own and others'."""
    turn_at: int | None = None
    """When to campaign if nobody leads until then; None once somebody has led, or this node has
    campaigned."""
    passed_over: int = 0
    """Others' that it has waited for since then."""
    forfeited: bool = False
    """One was left to a fresher server."""

    def on_leader(self, now: int) -> None:
        """Somebody leads: whoever had that time."""
        self.failed = 0
        self.forfeited = False
        self.quiet_until = now

    def patience_us(self, time_us: int) -> int:
        """`time_us`, doubled with every campaign that failed: however slow the disks and the
        network are, some campaign has time enough."""
        return time_us << min(self.failed, _DOUBLINGS_MAX)


# --- offers -----------------------------------------------------------------------------------
#
# Who was asked to take leadership over from this node, and has not led since.
#
# Nobody is served during a hand-over. A successor that cannot win, because it reaches this node
# only, would be asked again by every leadership of this node, and by each after a moment.


_OFFER_DOUBLINGS_MAX = 6


class Offers:
    def __init__(self, timing: Timing) -> None:
        self._rest_us = timing.suspect_ceiling_us
        self._offered: dict[NodeId, tuple[int, int]] = {}
        """How often in a row, and until when it is not to be asked again."""

    def made(self, successor: NodeId, now: int) -> None:
        times = self._offered.get(successor, (0, 0))[0]
        rest_us = self._rest_us << min(times, _OFFER_DOUBLINGS_MAX)
        self._offered[successor] = times + 1, now + rest_us

    def times(self, successor: NodeId) -> int:
        """How often in a row."""
        return self._offered.get(successor, (0, 0))[0]

    def taken(self, successor: NodeId) -> None:
        """It can, so it may be asked as if nothing had been."""
        self._offered.pop(successor, None)

    def may_repeat(self, successor: NodeId, now: int) -> bool:
        return now >= self._offered.get(successor, (0, 0))[1]


class Role(Protocol):
    """What a follower, a candidate and a leader have in common."""

    @property
    def reads(self) -> ReadQuestions | ReadRounds: ...
    def read(self, ticket: int) -> None:
        """A client wants to know something; `ReadReady` or `ReadFailed` is the answer."""
        ...

    def on_persisted(self, log_grew: bool) -> None: ...
    def on_ballot_refused(self, source: NodeId, message: BallotRefused) -> None: ...
    def deadline(self) -> int | None: ...
    def on_time(self) -> None: ...
    def excuse(self, late_us: int) -> None:
        """This process has slept for so long."""
        ...

    def end_turn(self) -> None: ...
    def check(self) -> None:
        """Assert what always holds."""
        ...


class Replica(Sequencer):
    """The consensus state of one server. Fields are public to the roles and to `check()`."""

    role: Role
    """Changed by the transitions only."""

    def __init__(
        self,
        startup: Startup,
        *,
        expect: int,
        election_label: str,
        election: Election,
        preempt: bool = False,
        joins: int = 0,
    ) -> None:
        """`joins`: the cluster that a blank server is going to join, if that is known."""
        super().__init__(startup)
        self_id, timing, now, recovered = self.self_id, self.timing, self.now, startup.recovered
        self.random = startup.random
        self.preempt = preempt
        self._abstains_from: int | None = None
        """It was removed on request: a leader may give it a vote on request only, with a voter set
        above this index. Nothing durable: who starts it again wants it back."""
        self.sets: VoterSets = ()
        """The voter sets in play (invariant 5)."""
        self.promised: Ballot = recovered.promised
        """Invariant 2: never decreases, durable before anybody hears of it."""
        self.promise_ticket = 0
        """The write that makes `promised` durable."""
        self.last_promise: Promise | None = None
        self.read_voters()

        self.protocols = Protocols(self.limits.servers_max)
        self.health = LocalHealth(timing)
        self.detector = FailureDetector(timing, self.health)
        self.elector = Elector(election_label, election, self_id, timing)
        self.questions = ReadQuestions()
        self.campaigns = Campaigns(now, -timing.suspect_ceiling_us)
        self.offers = Offers(timing)
        self.last_reprepare: int | None = None

        self.birth_ticket = 0
        """The write that makes what birth remembers durable."""
        if self.log.last.ballot > self.promised:
            # A snapshot took the place of the store, and the crash came before what that implies
            # was written as well.
            self.raise_promise(self.log.last.ballot)
        if self.log.last_index:
            self.elector.on_members(self.voters, now)
        else:
            self.birth = Birth(
                *(self_id, self.server_name, self.cluster_name, expect, recovered.birth),
                timing=timing,
                limits=self.limits,
                random=self.random,
                now=now,
                joins=joins,
            )
        self.contradicting: set[NodeId] = set()
        """Servers whose log is another one where this log is committed: see `contradict`."""
        self._contradictions = Throttle(timing.alarm_us, 1)
        self._take_first_role()

    # --- what roles use ---------------------------------------------------------------------------

    def send(self, to: NodeId, message: Any) -> None:
        self._out.append(Send(to, message))

    def hold(self, effect: Effect) -> None:
        """Emit once everything recorded so far is durable."""
        ready = self.durability.hold(effect)
        if ready is not None:
            self._out.append(ready)

    def hold_for_promise(self, effect: Effect) -> None:
        """Emit once the promise in force is durable, whatever else is still being written."""
        if self.promise_ticket > self.durability.durable_ticket:
            self.hold(effect)
        else:
            self._out.append(effect)

    def note_protocol(self, server: NodeId, protocol: int, name: str = "") -> bool:
        """Remember the newest protocol that another server speaks. Return whether it changed."""
        before = self.protocols.of(server).protocol
        self.protocols.note(server, Spoken(protocol, name, self.now), self.voters)
        return protocol != before

    def read_voters(self) -> None:
        """The log's voter sets, or what is committed of them, may be others."""
        self.membership.look(self.commit)
        self.sets, self.voters = self.membership.sets, self.membership.voters

    @property
    def voters_index(self) -> int:
        """Where the last voter set of the log stands, 0 before the first."""
        return self.log.voter_indexes[-1] if self.log.voter_indexes else 0

    def is_voter(self, node: NodeId) -> bool:
        return node in self.voters

    def name_of(self, node: NodeId) -> str:
        current = self.membership.current()
        for voter in current.voters if current is not None else ():
            if voter.node == node:
                return voter.name
        return f"{node:016x}"

    def accepts(self, source: NodeId, ballot: Ballot) -> bool:
        """Invariant 1: a ballot has one owner; and no term is far above the last one.

        One out of reach is approached by a step, which promises nothing to anybody: a server that
        was away while the terms leapt, and every new one, would else be left behind for good.
        """
        if ballot.node != source:
            return False
        reach = self.promised.term + TERM_JUMP_MAX
        if ballot.term > reach and not self.hears_leader():
            self.raise_promise(Ballot(reach, 0))
            self.become_follower(None, self.leader_ballot)
        return ballot.term <= reach

    def raise_promise(self, ballot: Ballot) -> None:
        """Take part in nothing below `ballot` from now on; durable with this turn's write."""
        if ballot <= self.promised:
            raise InvariantBroken(f"promise {ballot} is not above {self.promised}")
        self.promised = ballot
        self.last_promise = None
        self.record(PromiseRecord(ballot))
        self.promise_ticket = self.durability.open_ticket

    def append(self, entry: Entry) -> None:
        """The next entry of the log; durable with this turn's write."""
        self.log.append(entry)
        self.record(EntryRecord(entry))
        if entry.kind == EntryKind.VOTERS:
            self.tell_elector()

    def adopt(self, entries: tuple[Entry, ...]) -> None:
        """Take over verified entries, truncating only on a conflict."""
        for entry in entries:
            own = self.log.position(entry.index)
            if own is not None:
                if own.hash == entry.hash:
                    continue
                self._truncate(entry.index - 1)
            self.append(entry)

    def _truncate(self, index: int) -> None:
        if index < self.commit:
            raise InvariantBroken(
                f"asked to drop entries after {index}, but {self.commit} is committed"
            )
        self.log.truncate(index)
        self.durability.truncated(index)
        self.record(TruncateRecord(index))
        self.tell_elector()
        self.tell(f"dropped uncommitted entries after {index}", "debug")

    def advance_commit(self, index: int) -> None:
        """`index` is committed; hand over what is durable here as well (invariant 7)."""
        if index > self.commit:
            self.commit = index
            if index >= self.membership.unknown_from:
                self.tell_elector()
        usable = min(self.commit, self.durability.durable_index)
        if usable > self.commit_told and usable > self.applied:
            self.commit_told = usable
            self.emit(Committed(usable))

    def tell_elector(self) -> None:
        """The voters in play may be others: an entry came, was truncated, or is now committed."""
        self.read_voters()
        self._end_abstention()
        voters = self.voters
        if voters != self.elector.members:
            self.voters_heard = {
                node: at for node, at in self.voters_heard.items() if node in voters
            }
            self.elector.on_members(voters, self.now)
            self.emit(MembersChanged())

    def wants_log(self) -> bool:
        """No leader sends it the log. It may be a voter by its own log, and have been voted out:
        nobody tells it but a leader, and none has it on its list."""
        return not self.hears_leader()

    @property
    def abstains(self) -> bool:
        """It goes without a vote until it is promoted on request, or started again."""
        return self._abstains_from is not None

    def abstain(self, voters_index: int) -> None:
        """It was removed on request, and no voter set up to this index gives it a vote."""
        if not self.abstains:
            self.tell("was removed on request: goes on as a replica, and takes no vote by itself")
        self._abstains_from = voters_index
        self._end_abstention()

    def _end_abstention(self) -> None:
        given = self.voters_index
        since = self._abstains_from
        if since is not None and since < given <= self.commit and self.is_voter(self.self_id):
            self._abstains_from = None

    # --- time -------------------------------------------------------------------------------------

    @property
    def campaign_us(self) -> int:
        """The time that a campaign has, its own or another's, from when others are asked: each of
        them may be at another write before it gets to its promise.

        Only what is unknown doubles, not the writes: who campaigns in vain, and again and again,
        would else keep the others waiting for a minute each time."""
        return self.with_writes_us(self.campaigns.patience_us(self.timing.campaign_us), 2)

    # --- another history --------------------------------------------------------------------------

    def contradict(self, peer: NodeId, index: int) -> None:
        """`peer` holds another entry at `index`, or none, though one is committed here.

        That cannot be, unless disks forgot what they had acknowledged. Nothing can put the two
        histories together; but those who share one can go on without the others. So neither follows
        the other, nor votes for it, nor counts its vote, until one of the two starts anew.
        """
        self.contradicting.add(peer)
        if self._contradictions.allows("", self.now):
            self.tell(
                f"the log of {self.name_of(peer)} contradicts entry {index}, which is committed "
                "here: some server's disk was put back to an earlier state, and what was "
                "acknowledged since is on one side only. This server ignores that one. Those that "
                "are a majority go on; stop the other, keep its data directory to compare, and "
                "start it with an empty one",
                "error",
            )

    # --- who is heard -----------------------------------------------------------------------------

    def hears_leader(self) -> bool:
        """Somebody leads, as far as this node can tell: no reason for another leader."""
        if self.leader == self.self_id:
            return True
        return self.leader is not None and self.detector.hears(self.now)

    def hears_quorum(self) -> bool:
        """A majority of the voters is there, whether or not it has a leader."""
        since = self.now - self.timing.suspect_ceiling_us
        heard = [node for node, at in self.voters_heard.items() if at > since]
        return is_quorum(self.sets, [self.self_id, *heard])

    # --- transitions: `node.py` has them ------------------------------------------------------

    @abstractmethod
    def _take_first_role(self) -> None: ...

    @abstractmethod
    def become_follower(self, leader: NodeId | None, ballot: Ballot, grace_us: int = 0) -> None: ...

    @abstractmethod
    def become_candidate(
        self, why: str, ordered_by: Ballot = NO_BALLOT, above: Ballot = NO_BALLOT
    ) -> None: ...

    @abstractmethod
    def become_leader(self, ballot: Ballot, promisers: Collection[NodeId] = ()) -> None: ...

    @abstractmethod
    def may_campaign(self) -> bool: ...
