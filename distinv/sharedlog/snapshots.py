"""Store snapshots as blobs in a shared log, writing the chunks first and the head last.

A snapshot is removed only after a newer one is complete, so the latest head always has its chunks.
"""

import re
from collections.abc import Callable, Iterator

import msgspec

from distinv.entry import SnapshotHead
from distinv.errors import LogUnavailable
from distinv.sharedlog.api import SharedLog, ValueTooLarge

_NAME = re.compile(
    r"snapshot-(?P<cluster>[0-9a-f]{16})-(?P<index>\d{20})-[0-9a-f]{32}-(?P<part>head|\d+)"
)
_decode_head = msgspec.msgpack.Decoder(SnapshotHead).decode


def chunk_name(head: SnapshotHead, offset: int | str) -> str:
    cluster, index = head.voters.cluster_id, head.position.index
    return f"snapshot-{cluster:016x}-{index:020}-{head.digest.hex()}-{offset}"


class SnapshotUpload:
    """The upload of one snapshot. Any call that raised LogUnavailable can be retried."""

    def __init__(
        self, log: SharedLog, head: SnapshotHead, read: Callable[[int, int], bytes], size: int
    ) -> None:
        """Prepare to upload chunks of up to `size` bytes, obtained from `read(offset, size)`."""
        self.head = head
        self._log = log
        self._read = read
        self._size = size
        self._has_shrunk = False
        self._offset = 0
        self._chunks: list[str] = []

    @property
    def is_complete(self) -> bool:
        return self._offset >= self.head.size_bytes

    async def put_chunk(self) -> None:
        """Write the next chunk, or reduce the chunk size if the service rejects it as too large."""
        name = chunk_name(self.head, self._offset)
        data = self._read(self._offset, self._size)
        try:
            await self._log.put(name, data)
        except ValueTooLarge as error:
            # Unless the limit gives a smaller chunk that is not empty, the upload would not
            # advance.
            if not 0 < error.bytes_max < len(data):
                raise
            self._size = error.bytes_max
            self._has_shrunk = True
            return
        if self._has_shrunk:  # An earlier attempt may have stored a chunk of another size.
            data = await self._log.get(name) or data
        self._chunks.append(name)
        self._offset += len(data)

    async def publish(self, check: Callable[[], None] = lambda: None) -> bool:
        """Finish the upload by writing the snapshot's head. Return whether the snapshot is
        complete.

        If the log service has lost a chunk, delete the rest of the snapshot and return False.

        `check` runs right before the head is written, and may raise to prevent that. The chunks
        then stay, because an earlier attempt may have written the head.
        """
        log = self._log
        name = chunk_name(self.head, "head")
        if await _has_all(log, self._chunks):
            check()
            await log.put(name, msgspec.msgpack.encode(self.head))
            if await _has_all(log, [name, *self._chunks]):
                return True
        for blob in (name, *self._chunks):
            await log.delete(blob)
        return False


async def _has_all(log: SharedLog, names: list[str]) -> bool:
    """Return whether all the named blobs exist.

    The list from `names` may be outdated, so a blob that is not listed is looked up with `get`.
    """
    listed = set(await log.names())
    for name in names:
        if name not in listed and await log.get(name) is None:
            return False
    return True


async def latest(log: SharedLog, cluster_id: int) -> SnapshotHead | None:
    """Return the head of a cluster's newest complete snapshot, or None if there is none."""
    heads = [
        blob.string
        for blob in await _blobs(log)
        if blob["part"] == "head" and int(blob["cluster"], 16) == cluster_id
    ]
    if not heads:
        return None
    data = await log.get(max(heads))  # The names sort by index, which is padded with zeros.
    if data is None:
        raise LogUnavailable("the log's snapshot is being replaced")
    try:
        return _decode_head(data)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return None  # Servers that do not need this snapshot keep running and save a new one.


async def remove_earlier(log: SharedLog, head: SnapshotHead) -> None:
    """Remove all snapshots older than `head`, including incomplete ones."""
    for blob in await _blobs(log):
        if int(blob["index"]) < head.position.index:
            await log.delete(blob.string)


async def _blobs(log: SharedLog) -> Iterator[re.Match[str]]:
    """Return the parsed names of the log's blobs that belong to a snapshot."""
    return filter(None, map(_NAME.fullmatch, await log.names()))
