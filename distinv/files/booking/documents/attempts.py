"""Find the earlier imports of the very same file, which has no `import_id`.

The first import has the file's hash as its id, and each further one an id that is derived from the
hash and its turn. Any run can therefore find them all.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from hashlib import sha256
from typing import NamedTuple

from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.reading import commands_since
from distinv.config import KEYS_KEPT_LEAST_US, SECOND
from distinv.errors import OutcomeUnknown
from distinv.files.booking.history.marks import NO_MARK, ImportMark, batch_of, read_mark
from distinv.files.booking.history.reimport import id_after_undos
from distinv.files.booking.history.senders import Senders
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import LedgerEntry, Receipt

RETRY_US = 12 * 3_600 * SECOND
"""Within this time, the same file is a retry. Later, it may be a standing order."""


def id_of_turn(digest: str, turn: int) -> str:
    """Return the id of a file's import after `turn` earlier ones. It looks like the hash."""
    return sha256(f"{digest} {turn}".encode()).hexdigest()[: len(digest)] if turn else digest


class Attempt(NamedTuple):
    import_id: str
    undone: Sequence[str] = ()
    """The ids of the undone imports that this one follows."""
    begun_us: int | None = None
    """The time of its first batch, if that has been sent."""
    expired: Mapping[int, Mapping[LevelKey, int]] = {}
    """The booked batches whose keys may have expired, by number, each with its changes.

    On partitions, these are only the changes in the one partition that had the batch's key.
    """

    def is_recent(self, now_us: int) -> bool:
        return self.begun_us is not None and now_us - self.begun_us < RETRY_US


async def attempt_of(backend: Backend, import_id: str, kind: str) -> Attempt:
    """Look up an id, or its successor if it has been undone."""
    import_id, undone = await id_after_undos(backend, import_id, kind)
    return Attempt(import_id, undone, await begun_us_of(backend, import_id))


async def begun_us_of(backend: Backend, import_id: str) -> int | None:
    # The no-op 0 takes the place of a skipped batch 1.
    sent = await sent_batches(backend, import_id, (0, 1))
    times_us = [
        backend.clock_us() if each is None else time_us_of(each.at) for each in sent.values()
    ]
    return min(times_us, default=None)


async def attempts_of(
    backend: Backend, digest: str, kind: str, known: Sequence[Attempt] = ()
) -> list[Attempt]:
    """Return the imports of a file that have begun, after the `known` ones, and the next one."""
    attempts = list(known)
    while not attempts or attempts[-1].begun_us is not None:
        attempts.append(await attempt_of(backend, id_of_turn(digest, len(attempts)), kind))
    return attempts


async def with_expired(
    backend: Backend, attempt: Attempt, entries: Iterable[LedgerEntry], skus: Iterable[str]
) -> Attempt:
    """Add the batches whose keys may have expired, if one of the entries belongs to the attempt.

    Up to release 1.1, a key expired after seven days. The history still has it. `skus` are those of
    the file.
    """
    expired_us = backend.clock_us() - KEYS_KEPT_LEAST_US
    mark = ImportMark(attempt.import_id)
    old = [
        entry
        for entry in entries
        if entry.note and time_us_of(entry.at) < expired_us
        if read_mark(entry.note) in (NO_MARK, mark)
    ]
    senders = Senders(backend)
    await senders.load(old)
    times_us = []
    for entry in old:
        sender = await senders.of(entry)
        is_share = sender.writes_marks and read_mark(entry.note or "") == mark
        if is_share or sender.import_id == attempt.import_id:
            times_us.append(time_us_of(entry.at))
    if not times_us:
        return attempt
    expired: dict[int, Counter[LevelKey]] = {}
    for cluster in dict.fromkeys(map(backend.cluster_of, skus)):
        expired |= await _batches_around(cluster, attempt.import_id, times_us[0])
    return attempt._replace(begun_us=attempt.begun_us or times_us[0], expired=expired)


async def _batches_around(
    cluster: Backend, import_id: str, booked_us: int
) -> dict[int, Counter[LevelKey]]:
    """Return the changes by an import's batches. Its keys let a rerun go on for seven days."""
    batches: dict[int, Counter[LevelKey]] = {}
    async for page in await commands_since(cluster, booked_us - KEYS_KEPT_LEAST_US):
        for command in page:
            batch = batch_of(command)
            if batch and batch.import_id == import_id and batch.number.isdigit():
                changes = batches[int(batch.number)] = Counter()
                for effect in command.operations:
                    for line in effect.lines_outside_transit:
                        changes[line.sku, line.location] += line.delta
        if page and page[-1].time_us > booked_us + KEYS_KEPT_LEAST_US:
            break
    return batches


async def sent_batches(
    backend: Backend, import_id: str, numbers: Iterable[int]
) -> dict[int, Receipt | None]:
    """Return the receipts by number. None stands for a batch that only some partitions have."""
    sent: dict[int, Receipt | None] = {}

    async def look_up(backend: Backend, number: int) -> None:
        try:
            receipt = await backend.resolve(f"{import_id}:{number}", None)
        except OutcomeUnknown:
            sent[number] = None
        else:
            if isinstance(receipt, Receipt):
                sent[number] = receipt

    await backend.run_each(look_up, list(numbers))
    return sent
