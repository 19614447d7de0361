"""A careless choice of witnesses, which must not lead to a stale read."""

from distinv.client.context import Context
from distinv.client.routing.finder import Finder
from distinv.client.routing.witness import WitnessChoice
from distinv.entry import NodeId


class AnyWitness(WitnessChoice):
    """Sends most reads through a random server, whatever its role and the number of voters."""

    def __init__(self, context: Context, finder: Finder) -> None:
        super().__init__(context, finder)
        self._random = context.random

    def for_read(self, leader: NodeId, now: int) -> NodeId | None:
        random = self._random
        known = [server.node for server in self._finder.table.all() if server.node != leader]
        if not known or random.random() < 0.2:
            return None
        return random.choice(known)
