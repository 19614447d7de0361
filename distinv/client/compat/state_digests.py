"""Compare the states of servers before release 0.4, which do not compare them themselves."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations

from distinv.wire.messages import StatusReply


def differing_states(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Return a message for each pair of servers whose states differ after the same entry."""
    # A fork explains a difference, and has its own message.
    comparable = [reply for reply in replies if reply.state_digest and not reply.forks]
    messages = []
    for one, other in combinations(comparable, 2):
        is_same_entry = one.cluster_id == other.cluster_id and one.applied == other.applied
        if is_same_entry and one.state_digest != other.state_digest:
            messages.append(
                f"{one.name} and {other.name} have different states at entry {one.applied}"
            )
    return tuple(messages)
