"""Quorums over the active voter sets (invariant 5)."""

from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec

from distinv.core.log import Log
from distinv.entry import Entry, EntryKind, NodeId, VoterSet, decode_voters
from distinv.wire.messages import VotersInPlay

VoterSets = Sequence[Sequence[NodeId]]
"""The active voter sets. There is normally one, but both the old and the new set are active until a
change is known to be committed.
"""


def majority(count: int) -> int:
    """Return the size of a majority of `count` voters, the smallest size at which any two groups
    must overlap.
    """
    return count // 2 + 1


def is_quorum(sets: VoterSets, servers: Collection[NodeId]) -> bool:
    """Return whether `servers` include a majority of each set; False if there are no sets."""
    return bool(sets) and all(
        sum([voter in servers for voter in voters]) >= majority(len(voters)) for voters in sets
    )


def can_win(sets: VoterSets, rejected: Collection[NodeId]) -> bool:
    """Return whether a quorum is still possible without the servers that have sent a rejection."""
    return bool(sets) and all(
        sum(voter not in rejected for voter in voters) >= majority(len(voters)) for voters in sets
    )


def quorum_value(sets: VoterSets, value_of: Mapping[NodeId, int]) -> int:
    """Return the highest value that a majority of each set has reached. A server without a value
    counts as 0.
    """
    value = None
    for voters in sets:
        ascending = sorted([value_of.get(voter, 0) for voter in voters])
        reached = ascending[-majority(len(voters))]
        if value is None or reached < value:
            value = reached
    return value or 0


def members(sets: VoterSets) -> tuple[NodeId, ...]:
    """Return the members of all sets, in ascending order."""
    return tuple(sorted({voter for voters in sets for voter in voters}))


# --- membership -------------------------------------------------------------------------------
# The active voter sets are derived from the log, never from which servers were seen recently
# (invariant 5).
#
# A new voter set takes effect as soon as it is appended. Until it is known to be committed, the
# previous set stays active too, and every quorum needs a majority of each. This follows ZooKeeper's
# dynamic reconfiguration (Shraer, Reed, Malkhi and Junqueira, ATC 2012).


class Membership:
    """Cache of the active voter sets.

    Call `refresh` again after every change to the log's voter entries, and after committing such an
    entry.
    """

    def __init__(self, log: Log) -> None:
        self._log = log
        self._seen: tuple[int, ...] | None = None
        """The log's `voter_indexes` at the last refresh."""
        self.unknown_from = 0
        """Index of the first voter set that is not known to be committed. Updated by `refresh`."""
        self.sets: VoterSets = ()
        """The active voter sets."""
        self.voters: tuple[NodeId, ...] = ()
        """The members of all active voter sets, in ascending order."""

    def current(self) -> VoterSet | None:
        """Return the latest voter set in the log, whether committed or not."""
        return self._log.voters_at(self._log.voter_indexes[-1]) if self._log.voter_indexes else None

    def _indexes_in_play(self, commit: int) -> list[int]:
        """Return the log indexes of the active voter sets.

        These are the last committed set and, if there is one, the set after it. A voter set is
        appended only after the previous set is committed. All sets but the last are therefore
        committed, even if this server has forgotten its commit index.
        """
        indexes = self._log.voter_indexes[-2:]
        committed = [index for index in indexes if index <= commit]
        return committed[-1:] + [index for index in indexes if index > commit]

    def refresh(self, commit: int) -> None:
        """Refresh the cache from the log, which is committed up to `commit`."""
        self._seen = self._log.voter_indexes
        self.unknown_from = min((index for index in self._seen if index > commit), default=1 << 64)
        self.sets = tuple(
            [self._log.voters_at(index).ids for index in self._indexes_in_play(commit)]
        )
        self.voters = members(self.sets)

    def check(self, commit: int) -> None:
        """Assert that the cache is up to date."""
        assert self._seen is self._log.voter_indexes, (
            "the voter sets in the log changed, but the cache was not refreshed"
        )
        assert commit < self.unknown_from, (
            "a voter set was committed, but the cache was not refreshed"
        )

    def describe(self, commit: int) -> tuple[VotersInPlay, ...]:
        """Return the active voter sets, in the form in which a promise reports them."""
        return tuple(
            VotersInPlay(
                index, self._log.ballot_at(index), self._log.voters_at(index).ids, index <= commit
            )
            for index in self._indexes_in_play(commit)
        )


def has_readable_voters(entries: Iterable[Entry]) -> bool:
    """Return whether every voter entry received from a peer can be decoded."""
    for entry in entries:
        if entry.kind == EntryKind.VOTERS:
            try:
                decode_voters(entry.payload)
            except msgspec.MsgspecError, ValueError, RecursionError:
                return False
    return True


def sets_in_play(described: tuple[VotersInPlay, ...]) -> VoterSets:
    """Convert the voter sets of a promise to the form that `is_quorum` expects."""
    return [tuple(NodeId(voter) for voter in each.voters) for each in described]
