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

from collections.abc import Sequence
from typing import NamedTuple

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
    current = tuple(sorted([member.node for member in members if member.votes]))
    staying, promotable, gone = _candidates(members)

    count = odd_voters(len(staying) + len(promotable), voters_max)
    if count < len(current):
        # When the set shrinks, a healthy learner is preferred to a silent voter.
        ranked = _by_priority([*staying, *promotable], leader)
    else:
        # Otherwise the voters come first, so that a short silence costs none its vote.
        ranked = [*_by_priority(staying, leader), *_by_priority(promotable, leader)]

    # Only an operator's removals may take the set below the minimum.
    minimum = min(voters_min, len(staying) + len(gone))
    if count < minimum and gone:
        # The absent voters keep their votes instead, but the set does not grow for them.
        ranked += _by_priority(gone, leader)
        count = odd_voters(min(len(ranked), len(current)), voters_max)

    if not ranked:
        return current  # Every server is leaving, and the set cannot be empty.
    return tuple(sorted([member.node for member in ranked[:count]]))


class _Candidates(NamedTuple):
    """The servers that may be in the next voter set."""

    staying: list[Member]
    """The voters that are present."""
    promotable: list[Member]
    """The learners that have kept up for a while."""
    gone: list[Member]
    """The voters that are not expected to return."""


def _candidates(members: Sequence[Member]) -> _Candidates:
    """Group the members, leaving out those that are leaving and the learners that lag."""
    candidates = _Candidates(staying=[], promotable=[], gone=[])
    for member in members:
        if member.leaving:
            continue
        if member.votes and member.gone:
            candidates.gone.append(member)
        elif member.votes:
            candidates.staying.append(member)
        elif member.ready:
            candidates.promotable.append(member)
    return candidates


def _by_priority(members: Sequence[Member], leader: NodeId) -> list[Member]:
    """Sort servers by how suitable they are as voters.

    The leader comes first, then healthy servers, lagging servers and silent servers. Ties go to
    current voters, then to the lowest ids. Lagging servers rank above silent servers because a lag
    may just mean slow disks.
    """
    return sorted(
        members,
        key=lambda member: (
            member.node != leader,
            not member.responsive,
            not member.healthy,
            not member.votes,
            member.node,
        ),
    )
