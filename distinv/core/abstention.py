"""A server's knowledge that it must not be promoted automatically.

No leader keeps this knowledge. Each learner reports it in `HeartbeatAck.abstains`, and a leader
promotes only learners that have reported. Invariants:

1. A removal is reported, and thus confirmed, only after the driver has saved it.
2. A saved removal ends only when a later voter set that includes the server is committed.
"""

from attrs import define


@define
class Abstention:
    since: int | None = None
    """Index of the voter set from which the server must stay a learner, or None."""
    is_saved: bool = False
    """Whether a restart would keep the removal. The driver saves `since`, and then sets this."""
    never_vote: bool = False
    """Whether the server was started with the option to remove itself whenever it has no vote."""
    is_leaving: bool = False
    """Whether the server is about to stop. A restart lets it rejoin, so this is not saved."""

    @property
    def is_reported(self) -> bool:
        if self.never_vote or self.is_leaving:
            return True
        return self.since is not None and self.is_saved

    def on_committed_voters(self, index: int, *, votes: bool) -> None:
        """Handle the latest voter set. `votes` says whether it includes this server."""
        if votes:
            self.is_leaving = False
        if self.since is None:
            if self.never_vote and not votes:
                self.since = index
        elif votes and index > self.since:
            # Only a set after the removal is a promotion (invariant 2). A lagging log may still end
            # with an earlier set that lists this server.
            self.since = None
