"""One server's records of the cluster's copies, and how they merge with another server's."""

from collections.abc import Iterable

from distinv.entry import Ballot
from distinv.wire.messages import CopyRecord, CopyRecords

NO_COPIES = CopyRecords(0, ())


def merged(records: Iterable[CopyRecord], most: int) -> dict[int, CopyRecord]:
    """Return the newest record of each server. Beyond `most`, the oldest removals go first."""
    newest = {record.node: record for record in sorted(records, key=_version)}
    kept = sorted(newest.values(), key=_importance)[-most:]
    return {record.node: record for record in sorted(kept, key=lambda record: record.node)}


def _version(record: CopyRecord) -> tuple[int, bool, Ballot, int]:
    # The generation comes first, because a later leader may not have heard of a removal yet.
    return record.generation, not record.is_watched, record.ballot, record.revision


def _importance(record: CopyRecord) -> tuple[bool, int, int]:
    return record.is_watched, record.current_us, record.node
