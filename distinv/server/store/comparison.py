"""Compare this server's state with the states of the other servers.

A *sample* is the state digest after one log entry. Every server takes a sample at the first entry
of each interval of log time, and at the last entry when the log is idle. A log that has no time yet
is sampled by index. Samples are keyed by the entry's hash, so servers with different logs are never
compared.
"""

from __future__ import annotations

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
        votes = Counter(sample for report in reports for sample in dict(report.samples).items())
        return any(
            count >= majority and self.samples.get(entry, digest) != digest
            for (entry, digest), count in votes.items()
        )

    def is_disputed(self, reports: Collection[StoreReport], majority: int) -> bool:
        """Return whether some server differs, and no majority has confirmed this one since."""
        opposing = [dict(each.samples) for each in reports if self.agrees(each) is False]
        since: set[tuple[int, int]] = set()
        for entry, digest in self.samples.items():
            if since or any(other.get(entry, digest) != digest for other in opposing):
                since.add((entry, digest))
        confirming = 1 + sum(not since.isdisjoint(each.samples) for each in reports)
        return bool(opposing) and confirming < majority
