"""Test harness for election plugins: a few servers on a seeded, lossy network in virtual time.

The harness drives a plugin as the core does. It repeats `on_suspect` while there is no leader, and
delivers messages from voters only. If `elects` is set, a nominee that is still alive wins its
campaign. Every action that the plugin returns is validated immediately.
"""

from collections.abc import Iterable, Sequence
from random import Random

from attrs import frozen

from distinv.config import Timing
from distinv.election.api import (
    Election,
    ElectionAction,
    ElectionContext,
    ElectionFactory,
    Nominate,
    SendElection,
)
from distinv.entry import Ballot, NodeId
from distinv.testing.conformance.harness import Harness, format_body

TIMING = Timing()
ANSWER_US = TIMING.election_answer_us

ACTIONS_MAX = 64
"""Maximum number of actions that the core executes per call."""
BODY_BYTES_MAX = 1_000
"""Maximum size of an election message, which must fit in one datagram."""
CAMPAIGN_US = 20_000
"""Time that a nominated server needs to become leader: two round trips and two disk writes."""


def name_of(node: NodeId) -> str:
    return f"server-{node}"


@frozen
class Nomination:
    at: int
    by: NodeId
    whom: NodeId


class ElectionHarness(Harness[Election, ElectionAction]):
    """A simulated cluster of `count` voters, numbered from 1. All voters start alive and idle.

    If `insistent` is true, `on_suspect` is called repeatedly until there is a leader. Otherwise the
    plugin has to make progress on its own.
    """

    def __init__(
        self,
        factory: ElectionFactory,
        count: int,
        *,
        seed: int = 0,
        loss: float = 0.0,
        delays_us: range = range(100, 2_000),
        elects: bool = False,
        insistent: bool = True,
    ) -> None:
        super().__init__(seed)
        self.loss = loss
        self.delays_us = delays_us
        self.elects = elects
        self.insistent = insistent
        self.leader: NodeId | None = None
        self.nominations: list[Nomination] = []
        self.sends: list[tuple[int, NodeId, SendElection]] = []
        self.deadlines_fired: list[tuple[int, NodeId]] = []
        """Time and server of each `on_deadline` call."""
        self.voters: dict[NodeId, tuple[NodeId, ...]] = {}
        """The voter set that each server was last given."""
        self._dead: dict[NodeId, None] = {}
        self._suspicious: dict[NodeId, None] = {}
        self._term = 0
        self._factory = factory
        ids = [NodeId(number) for number in range(1, count + 1)]
        for node in ids:
            self.join(node, ids)

    # --- events -------------------------------------------------------------------------------

    def join(self, node: int, voters: Sequence[int]) -> None:
        """Start `node` with the given voter set."""
        random = Random(self.random.getrandbits(64))
        context = ElectionContext(NodeId(node), random, TIMING, name_of=name_of)
        self.machines[NodeId(node)] = self._factory(context)
        self.vote_with(node, voters)

    def vote_with(self, node: int, voters: Sequence[int]) -> None:
        """Give `node` a new voter set."""
        voter_ids = tuple(NodeId(voter) for voter in sorted(voters))
        self.voters[NodeId(node)] = voter_ids
        self.note(f"{node} learns that the voters are {list(voter_ids)}")
        self.call(node, lambda election: election.on_members(voter_ids, self.now))

    def lead(self, leader: int) -> None:
        """Make `leader` the leader, and notify every live server."""
        self.leader = NodeId(leader)
        self._term += 1
        ballot = Ballot(self._term, leader)
        self._suspicious.clear()
        self.note(f"{leader} becomes leader")
        for node in self.alive():
            self.call(node, lambda election: election.on_leader(NodeId(leader), ballot, self.now))

    def kill(self, *nodes: int) -> None:
        for node in nodes:
            self.note(f"{node} crashes")
            self._dead[NodeId(node)] = None
            if self.leader == node:
                self.leader = None

    def suspect(self, nodes: Iterable[int], leader: int | None, within_us: int = 1) -> None:
        """Make each of `nodes` suspect the leader at a random time within `within_us`."""
        for node in nodes:
            self.after(self.random.randrange(within_us), self._suspect, NodeId(node), leader)

    def send(self, source: int, to: int, body: bytes) -> None:
        """Send a message that may be lost or delayed. Only messages from voters are delivered."""
        self.note(f"{source} sends {format_body(body)} to {to}")
        if self.random.random() >= self.loss:
            self.after(self.random.choice(self.delays_us), self._deliver, source, to, body)

    def run_until_nominated(self, within_us: int) -> NodeId | None:
        """Run until a live server is nominated, and return it. Return None on timeout."""
        self.run(self.now + within_us, lambda: bool(self.nominated()))
        return next(iter(self.nominated()), None)

    def run_until_elected(self, within_us: int) -> bool:
        """Run until there is a leader. Return False on timeout."""
        return self.run(self.now + within_us, lambda: self.leader is not None)

    # --- state --------------------------------------------------------------------------------

    def alive(self) -> list[NodeId]:
        return [node for node in super().alive() if node not in self._dead]

    def nominated(self, since: int = 0) -> list[NodeId]:
        """Return the distinct live servers nominated at or after `since`, in order."""
        whom = [each.whom for each in self.nominations if each.at >= since]
        return [node for node in dict.fromkeys(whom) if node not in self._dead]

    # --- executing actions --------------------------------------------------------------------

    def act(self, source: NodeId, actions: list[ElectionAction]) -> None:
        count = len(actions)
        assert count <= ACTIONS_MAX, (
            f"the plugin returned {count} actions from one call, but the limit is {ACTIONS_MAX}; "
            f"{self.format_trace()}"
        )
        for action in actions:
            if isinstance(action, Nominate):
                self._nominate(source, action.node)
            else:
                self._send(source, action)

    def _nominate(self, by: NodeId, whom: NodeId) -> None:
        self.note(f"{by} nominates {whom}")
        assert whom in self.voters[by], (
            f"server {by} nominated {whom}, which is not among the voters "
            f"{list(self.voters[by])}; a server would ignore this nomination and lose the round, "
            "so nominate only the voters of the latest on_members() call; " + self.format_trace()
        )
        self.nominations.append(Nomination(self.now, by, whom))
        if self.elects:
            self.after(CAMPAIGN_US, self._win, whom)

    def _send(self, source: NodeId, action: object) -> None:
        assert isinstance(action, SendElection), (
            f"invalid action {action!r}: expected Nominate or SendElection; {self.format_trace()}"
        )
        body = action.body
        assert isinstance(body, bytes), (
            f"a message body must be bytes, not {body!r}; {self.format_trace()}"
        )
        assert len(body) <= BODY_BYTES_MAX, (
            f"the message has {len(body)} bytes, but only {BODY_BYTES_MAX} are sure to fit in a "
            "datagram; " + self.format_trace()
        )
        if describe_message := getattr(self.machines[source], "describe_message", None):
            describe_message(body, name_of)  # A server would survive an exception here.
        self.sends.append((self.now, source, action))
        if action.to in self.voters[source] and action.to != source:  # As in the core.
            self.send(source, action.to, body)

    def _deliver(self, source: NodeId, to: NodeId, body: bytes) -> None:
        if to not in self._dead and source in self.voters[to]:
            self.note(f"{to} receives {format_body(body)} from {source}")
            self.call(to, lambda election: election.on_message(source, body, self.now))

    def _suspect(self, node: NodeId, leader: int | None) -> None:
        """Tell the election plugin that the leader may have failed, by calling `on_suspect`.

        Like the core, the harness repeats the call later, with None as the leader.
        """
        if node in self._dead or self.leader is not None or node not in self.voters[node]:
            return
        self._suspicious[node] = None
        problem = "there is no leader" if leader is None else f"leader {leader} has failed"
        self.note(f"server {node} suspects that {problem}")
        missed = None if leader is None else NodeId(leader)
        self.call(node, lambda election: election.on_suspect(missed, self.now))
        if self.insistent:
            span_us = TIMING.suspect_floor_us
            self.after(span_us + self.random.randrange(span_us), self._suspect_again, node)

    def _suspect_again(self, node: NodeId) -> None:
        if node in self._suspicious:
            self._suspect(node, None)

    def _win(self, nominee: NodeId) -> None:
        if nominee not in self._dead and self.leader is None:
            self.lead(nominee)

    def fire_deadline(self, node: NodeId) -> None:
        self.deadlines_fired.append((self.now, node))
        super().fire_deadline(node)
