"""An election that prefers the big machine: any server whose name starts with "big".

    Cluster("sandbox", data_dir="sandbox-1", server_name="big-1", election=BigMachine)

If the nominee is down, the next voter gets its turn. Elections take place only while there is no
leader, so use `distinv hand-over` to give the leadership back to a big machine that has returned.
"""

from collections.abc import Sequence

from distinv import hookimpl
from distinv.election.api import ElectionAction, ElectionContext, ElectionFactory, Nominate
from distinv.entry import Ballot, NodeId


class BigMachine:
    def __init__(self, context: ElectionContext) -> None:
        self.context = context
        self.voters: Sequence[NodeId] = ()
        self.suspected: NodeId | None = None
        self.turn = 0
        self.due: int | None = None

    def rank(self, voter: NodeId) -> tuple[bool, bool, NodeId]:
        """Sort the big machines first, and the suspected leader last. The id breaks ties."""
        is_big = self.context.name_of(voter).startswith("big")
        return voter == self.suspected, not is_big, voter

    def on_members(self, voters: Sequence[NodeId], now: int) -> list[ElectionAction]:
        self.voters = voters
        return []

    def on_suspect(self, leader: NodeId | None, now: int) -> list[ElectionAction]:
        if self.due is not None:
            return []  # The server calls this repeatedly, so let the nominee finish its campaign.
        self.suspected = leader
        return self.on_deadline(now)

    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> list[ElectionAction]:
        self.turn = 0
        self.due = None
        return []

    def on_message(self, source: NodeId, body: bytes, now: int) -> list[ElectionAction]:
        return []

    def deadline(self) -> int | None:
        return self.due

    def on_deadline(self, now: int) -> list[ElectionAction]:
        # The jitter keeps the servers from retrying together.
        timeout_us = 4 * self.context.timing.election_answer_us
        self.due = now + timeout_us + self.context.random.randrange(timeout_us)
        if not self.voters:
            return []
        candidates = sorted(self.voters, key=self.rank)
        nominee = candidates[self.turn % len(candidates)]
        self.turn += 1
        return [Nominate(nominee)]


@hookimpl
def distinv_elections() -> dict[str, ElectionFactory]:
    return {"big-machine": BigMachine}
