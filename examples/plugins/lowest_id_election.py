"""An election that nominates the voter with the lowest id, then the next one if no leader emerges.

    Cluster("sandbox", data_dir="sandbox-1", election="lowest-id", plugins=[lowest_id_election])

All servers make the same choice, so they exchange no messages. The methods read no clock and do no
I/O: the server passes in the time in microseconds, and executes the actions that they return.
"""

from collections.abc import Sequence

from distinv import hookimpl
from distinv.election.api import ElectionAction, ElectionContext, ElectionFactory, Nominate
from distinv.entry import Ballot, NodeId


class LowestId:
    def __init__(self, context: ElectionContext) -> None:
        self.random = context.random
        self.timeout_us = 4 * context.timing.election_answer_us
        self.voters: Sequence[NodeId] = ()
        self.suspected: NodeId | None = None
        self.turn = 0
        self.due: int | None = None

    def on_members(self, voters: Sequence[NodeId], now: int) -> list[ElectionAction]:
        self.voters = voters
        return []

    def on_suspect(self, leader: NodeId | None, now: int) -> list[ElectionAction]:
        self.suspected = leader
        # The server calls this repeatedly, so let the current nominee finish its campaign.
        return self.on_deadline(now) if self.due is None else []

    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> list[ElectionAction]:
        self.turn, self.due = 0, None
        return []

    def on_message(self, source: NodeId, body: bytes, now: int) -> list[ElectionAction]:
        return []

    def deadline(self) -> int | None:
        return self.due

    def on_deadline(self, now: int) -> list[ElectionAction]:
        # The jitter keeps the servers from retrying together.
        self.due = now + self.timeout_us + self.random.randrange(self.timeout_us)
        if not self.voters:
            return []
        # The suspected leader has its turn last.
        candidates = sorted(self.voters, key=lambda voter: (voter == self.suspected, voter))
        nominee = candidates[self.turn % len(candidates)]
        self.turn += 1
        return [Nominate(nominee)]


@hookimpl
def distinv_elections() -> dict[str, ElectionFactory]:
    return {"lowest-id": LowestId}
