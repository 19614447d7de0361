"""The context that a server passes to an election factory."""

from random import Random

from distinv.config import Timing
from distinv.core.log import Log
from distinv.election.api import ElectionContext
from distinv.entry import NodeId


def election_context(
    self_id: NodeId, server_name: str, log: Log, random: Random, timing: Timing
) -> ElectionContext:
    """Return a context that reads names from the log, so that all servers see the same ones."""

    def name_of(node: NodeId) -> str:
        for index in reversed(log.voter_indexes):
            for voter in log.voters_at(index).voters:
                if voter.node == node:
                    return voter.name
        if node == self_id:
            return server_name
        return f"{node:016x}"

    return ElectionContext(self_id, random, timing, name_of=name_of)
