"""Changes of the voter set while some voters do not answer."""

from __future__ import annotations

from scene import Scene, Server

from distinv.wire.messages import Append


def last_voters(server: Server) -> tuple[int, ...]:
    return server.node.membership.current().ids


def test_leader_removes_no_voter_on_the_strength_of_earlier_answers() -> None:
    """It heard everybody a moment ago. Its last entry would be a change that nobody can undo."""
    scene = Scene(5)
    leader = scene.elect(1)
    scene.settle()
    scene.run(3_000)
    scene.cut((2, 1), (3, 1), (4, 1), (5, 1))
    leader.change_vote(7, 5, votes=False)
    scene.run(500)
    assert last_voters(leader) == (1, 2, 3, 4, 5)


def test_silent_voter_loses_its_vote_before_a_slow_one() -> None:
    scene = Scene(5)
    leader = scene.elect(1)
    scene.settle()
    scene[2].crash()
    scene.hold_between(lambda source, to, message: to == 4 and isinstance(message, Append))
    leader.submit(1)
    scene.run(3_000)
    leader.change_vote(7, 5, votes=False)
    assert scene.run(20_000, lambda: len(last_voters(leader)) == 3)
    assert last_voters(leader) == (1, 3, 4)
