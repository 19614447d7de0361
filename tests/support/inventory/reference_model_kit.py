"""Random workloads for the tests that compare distinv with the reference model."""

from collections.abc import Sequence
from random import Random

from attrs import evolve

from distinv.config import Limits
from distinv.testing.reference.model import OPENING, Operation, ReferenceModel
from distinv.testing.reference.operations import COMMANDS, Draw
from distinv.testing.reference.returns import draw_shipments
from distinv.testing.reference.reversals import draw_exchange

LIMITS = Limits(keys_max=3, reservations_max=5, counts_max=2, levels_cached=4, page_scan_rows=5)
"""Limits small enough for random commands to reach."""
TOPICS = [
    ["apply_count", "record_count", "set_on_hand", "reverse", "transfer"],
    ["amend", "fulfill", "release", "backorder", "commit", "reverse"],
    ["set_on_hand", "purchase", "reverse", "reverse"],
    ["take_back", "take_back", "take_back", "reverse", "fulfill", "set_on_hand"],
    ["take_back", "take_back", "reverse", "put_item", "put_item"],
    ["purchase", "reserve", "reserve", "backorder", "set_reorder_point", "apply_count", "reverse"],
    ["put_item", "put_item", "put_item", "delete_item", "reverse", "record_count"],
    ["expect", "dispatch", "receive", "close_incoming", "reverse", "reverse", "set_on_hand"],
    [
        "expect",
        "dispatch",
        "backorder",
        "amend",
        "transfer",
        "set_reorder_point",
        "delete_location",
    ],
]
"""Groups of commands whose rules interact."""


class Workload:
    """Generates commands for the model's current state, from a random subset of the operations.

    Using fewer operations and items makes multi-step scenarios more likely (Groce et al., Swarm
    Testing, 2012).
    """

    def __init__(self, random: Random) -> None:
        one_item = Draw(random, skus=("C",), locations=(*["main"] * 9, "back"), ttls=(5, 60, 60))
        draw = random.choice([Draw(random), one_item])
        self.draw = evolve(draw, happened_share=random.choice([0, 0.3, 0.7]))
        self.model = ReferenceModel(LIMITS)
        self._names = ["receive", "ship", *["put_item"] * self.draw.one(0, 4)]
        topic = self.draw.one([], [], *TOPICS)
        for name in topic * 2 + random.sample([*COMMANDS], 2 if topic else self.draw.one(3, 6, 9)):
            while name != "receive":
                self._names.append(name)
                name = COMMANDS[name].after

    def operations(self, *counts: int) -> list[Operation]:
        """Draw a list of operations whose length is chosen at random from `counts`."""
        names = [self.draw.one(*self._names) for _ in range(self.draw.one(*counts))]
        if names[1:] == ["reverse"] and self.draw.one(True, False):
            return draw_exchange(self.draw, self.model.state)
        if names[0] == "take_back" and self.draw.one(True, False, False):
            return draw_shipments(self.draw)
        return [(name, self.draw.arguments(name, self.model.state)) for name in names]

    def key(self) -> str | None:
        return self.draw.one(*[None] * 12, "k1", "k2", "k3", "k4")

    def command(self) -> tuple[Sequence[Operation], str | None]:
        """Draw a command and execute it in the model. The first command creates the catalogue."""
        command = (self.operations(1, 2), self.key()) if self.model.state.seq else (OPENING, None)
        self.model.execute(*command)
        return command

    def wait(self, seconds: float) -> None:
        self.model.pass_time(self.model.state.time_us + int(seconds * 1_000_000))


def reworded(operations: Sequence[Operation]) -> list[Operation]:
    """Return an equivalent retry, with the lines reversed and a different note."""
    retry = [(name, arguments | {"note": "once more"}) for name, arguments in operations]
    for _, arguments in retry:
        if arguments.get("lines"):
            arguments["lines"] = arguments["lines"][::-1]
    return retry
