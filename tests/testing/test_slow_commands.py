"""The `slow-commands` schedule needs the signs of life of both roles."""

import pytest

from distinv.core.events import Send, ServerState
from distinv.core.node import Node
from distinv.testing.simulator.schedules import SCHEDULES
from distinv.testing.simulator.simulation import simulate


@pytest.mark.slow
@pytest.mark.parametrize("silent", [ServerState.LEADER, ServerState.FOLLOWER])
def test_slow_commands_cause_an_election_without_signs_of_life(
    silent: ServerState, monkeypatch: pytest.MonkeyPatch
) -> None:
    original = Node.signs_of_life

    def signs_of_life(node: Node, now: int) -> list[Send]:
        return [] if node.state is silent else original(node, now)

    monkeypatch.setattr(Node, "signs_of_life", signs_of_life)
    assert "keeps its role" in simulate(0, schedule=SCHEDULES["slow-commands"]).failure
