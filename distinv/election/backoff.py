"""Timeouts that limit how long an election waits for the nominee's campaign.

A nominee has to win a pre-vote, get promises written to disk, synchronize its log and commit an
entry. Waiting slightly too long costs only that time, whereas restarting too early makes two
candidates compete. Each unsuccessful round therefore doubles the timeout, up to a limit. Random
jitter keeps servers that started together from restarting together.
"""

from random import Random

from distinv.config import Timing

_DOUBLINGS_MAX = 4
"""Maximum number of times that the timeout doubles, starting from `election_answer_us`.

The longest timeout must cover a campaign, which needs two round trips and two disk writes.
"""


def backoff_us(timing: Timing, random: Random, rounds: int) -> int:
    """Return the timeout in microseconds after `rounds` (1 or more) elections have failed to
    produce a leader.
    """
    doublings = min(max(rounds - 1, 0), _DOUBLINGS_MAX)
    return (timing.election_answer_us << doublings) + jitter_us(timing, random)


def jitter_us(timing: Timing, random: Random) -> int:
    """Return a random delay of up to `election_answer_us`."""
    return random.randrange(timing.election_answer_us + 1)
