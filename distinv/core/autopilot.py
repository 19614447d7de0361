"""Choice of the voter set, as a pure function of the leader's view of the cluster.

The set is as large as possible, but its size is odd and at most `voters_max`. Current voters are
eligible, and so are learners that have kept up for a while.

A voter that has been gone for a long time is replaced. If there is no replacement, the voter is
dropped, unless that would leave fewer than `voters_min` voters.

When the set shrinks, unhealthy servers (silent or lagging) lose their votes first, because each
unhealthy voter reduces the number of tolerated failures by one. For example, a set that shrinks
from five voters to three can tolerate a failure only if it keeps three healthy servers. Among
equally healthy servers, the lowest ids stay.

As long as the size of the set does not change, a short silence never costs a server its vote, so
restarts are harmless.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import frozen

from distinv.core.bootstrap import odd_voters
from distinv.entry import NodeId


@frozen
class Member:
    """One server of the cluster, as the leader sees it."""

    node: NodeId
    votes: bool
    """Whether the server is in the latest voter set of the log."""
    gone: bool = False
    """Whether the server has been silent for so long that it is not expected to return."""
    responsive: bool = True
    """Whether the server responds."""
    healthy: bool = True
    """Whether the server responds and is not lagging behind the log."""
    ready: bool = True
    """Whether the server has kept up with the log for a while."""
    leaving: bool = False
    """Whether the server was asked to give up its vote, or to remain without a vote."""


def best_voters(
    members: Sequence[Member], leader: NodeId, *, voters_max: int, voters_min: int
) -> tuple[NodeId, ...]:
    """Return the best voter set in ascending order; this is the current set if no change is needed.

    `members` must contain the leader, all current voters, and the learners that respond.
    """
    present = tuple(sorted([each.node for each in members if each.votes]))
    staying = [each for each in members if each.votes and not each.gone and not each.leaving]
    promotable = [each for each in members if not each.votes and not each.leaving and each.ready]
    gone = [each for each in members if each.votes and each.gone and not each.leaving]
    leaving = sum(each.votes and each.leaving for each in members)
    eligible = [
        each.node for each in (*_by_priority(staying, leader), *_by_priority(promotable, leader))
    ]
    count = odd_voters(len(eligible), voters_max)
    # When the set shrinks, a healthy learner is preferred to a silent voter.
    if count < len(present):
        eligible = [each.node for each in _by_priority([*staying, *promotable], leader)]
    minimum = min(voters_min, len(present) - leaving)
    if count < minimum and gone:
        # Never shrink below the minimum automatically: absent voters keep their votes instead.
        eligible += [each.node for each in _by_priority(gone, leader)]
        count = odd_voters(min(len(eligible), len(present)), voters_max)
    if not eligible:
        return present
    return tuple(sorted(eligible[:count]))


def _by_priority(members: Sequence[Member], leader: NodeId) -> list[Member]:
    """Sort servers by how suitable they are as voters.

    The leader comes first, then healthy servers, lagging servers and silent servers. Ties go to
    current voters, then to the lowest ids. Lagging servers rank above silent servers because a lag
    may just mean slow disks.
    """
    return sorted(
        members,
        key=lambda each: (
            each.node != leader,
            not each.responsive,
            not each.healthy,
            not each.votes,
            each.node,
        ),
    )
