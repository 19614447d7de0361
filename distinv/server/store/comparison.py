"""Compare this server's state with the states of the other servers.

A *sample* is the state digest after one log entry. Every server takes a sample at the first entry
of each interval of log time, and at the last entry when the log is idle. A log that has no time yet
is sampled by index. Samples are keyed by the entry's hash, so servers with different logs are never
compared.
"""

from collections import Counter
from collections.abc import Collection

from distinv.server.store.machine import Machine
from distinv.wire.messages import SAMPLES_MAX, StoreReport

_PREFIX_BYTES = 7
"""Length to which hashes and digests are cut, so that a report fits in the smallest datagram."""


class Comparison:
    def __init__(self) -> None:
        self.samples: dict[int, int] = {}
        """This server's latest digests by entry hash, oldest first."""

    def sample(self, machine: Machine) -> None:
        """Record the machine's digest after its last entry, and keep only the latest samples."""
        entry = int.from_bytes(machine.position.hash[:_PREFIX_BYTES])
        self.samples[entry] = int(machine.state_digest()[: 2 * _PREFIX_BYTES], 16)
        if len(self.samples) > SAMPLES_MAX:
            del self.samples[next(iter(self.samples))]

    def agrees(self, report: StoreReport) -> bool | None:
        """Return whether the latest common sample is equal, or None if there is none."""
        for entry, digest in reversed(report.samples):
            if entry in self.samples:
                return self.samples[entry] == digest
        return None

    def is_outvoted(self, reports: Collection[StoreReport], majority: int) -> bool:
        """Return whether a majority has one and the same other digest for some entry."""
        votes: Counter[tuple[int, int]] = Counter()
        for report in reports:
            votes.update(dict(report.samples).items())  # A server has one vote for each entry.
        for (entry, digest), count in votes.items():
            if count >= majority and _contradicts(self.samples, entry, digest):
                return True
        return False

    def is_disputed(self, reports: Collection[StoreReport], majority: int) -> bool:
        """Return whether some server differs, and no majority has confirmed this one since."""
        opponents = [dict(report.samples) for report in reports if self.agrees(report) is False]
        if not opponents:
            return False
        contested = self._samples_since_difference(opponents)
        supporters = [report for report in reports if not contested.isdisjoint(report.samples)]
        supporters_with_self = len(supporters) + 1
        return supporters_with_self < majority

    def _samples_since_difference(self, opponents: list[dict[int, int]]) -> set[tuple[int, int]]:
        """Return the first sample that an opponent contradicts, and all later samples.

        Agreement on an earlier sample does not show which side went wrong afterwards.
        """
        contested = set()
        has_diverged = False
        for entry, digest in self.samples.items():
            if any(_contradicts(samples, entry, digest) for samples in opponents):
                has_diverged = True
            if has_diverged:
                contested.add((entry, digest))
        return contested


def _contradicts(samples: dict[int, int], entry: int, digest: int) -> bool:
    """Return whether `samples` has another digest for the entry."""
    return entry in samples and samples[entry] != digest
