"""Snapshots among the blobs of a shared log: the pieces first, and last the head that names them.

A snapshot is removed only when a later one is whole, so the latest head always has its pieces.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator

import msgspec

from distinv.entry import SnapshotHead
from distinv.errors import LogUnavailable
from distinv.sharedlog.api import SharedLog, ValueTooLarge

_NAME = re.compile(r"snapshot-([0-9a-f]{16})-(\d{20})-[0-9a-f]{32}-(head|\d+)")
_decode_head = msgspec.msgpack.Decoder(SnapshotHead).decode


def piece_name(head: SnapshotHead, offset: int | str) -> str:
    cluster, index = head.voters.cluster_id, head.position.index
    return f"snapshot-{cluster:016x}-{index:020}-{head.digest.hex()}-{offset}"


class Upload:
    """Writes one snapshot. A call that has raised LogUnavailable may be repeated."""

    def __init__(
        self, log: SharedLog, head: SnapshotHead, read: Callable[[int, int], bytes], size: int
    ) -> None:
        """`read(offset, size)` reads the snapshot. Pieces have `size` bytes, if the log allows."""
        self.head = head
        self._log = log
        self._read = read
        self._size = size
        self._has_shrunk = False
        self._offset = 0
        self._pieces: list[str] = []

    @property
    def is_complete(self) -> bool:
        return self._offset >= self.head.size_bytes

    async def put_piece(self) -> None:
        """Write the next piece, or find out that it has to be smaller."""
        name, data = piece_name(self.head, self._offset), self._read(self._offset, self._size)
        try:
            await self._log.put(name, data)
        except ValueTooLarge as refusal:
            if not 0 < refusal.bytes_max < len(data):
                raise
            self._size, self._has_shrunk = refusal.bytes_max, True
            return
        if self._has_shrunk:  # an earlier attempt with another size may have been first
            data = await self._log.get(name) or data
        self._pieces.append(name)
        self._offset += len(data)

    async def publish(self) -> bool:
        """Call it after the last piece. False: the service has lost one; the rest is removed."""
        log, name = self._log, piece_name(self.head, "head")
        if await _has_all(log, self._pieces):
            await log.put(name, msgspec.msgpack.encode(self.head))
            if await _has_all(log, [name, *self._pieces]):
                return True
        for blob in (name, *self._pieces):
            await log.delete(blob)
        return False


async def _has_all(log: SharedLog, names: list[str]) -> bool:
    """The list of names may be a moment old. Only `get` is certain that a blob is gone."""
    listed = set(await log.names())
    for name in names:
        if name not in listed and await log.get(name) is None:
            return False
    return True


async def latest(log: SharedLog, cluster_id: int) -> SnapshotHead | None:
    found = await _blobs(log)
    heads = [each[0] for each in found if each[3] == "head" and int(each[1], 16) == cluster_id]
    if not heads:
        return None
    data = await log.get(max(heads))
    if data is None:
        raise LogUnavailable("its snapshot is being replaced")
    try:
        return _decode_head(data)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        return None  # servers that do not need it go on, and save another


async def remove_earlier(log: SharedLog, head: SnapshotHead) -> None:
    """Also those that were never finished."""
    for found in await _blobs(log):
        if int(found[2]) < head.position.index:
            await log.delete(found[0])


async def _blobs(log: SharedLog) -> Iterator[re.Match[str]]:
    return filter(None, map(_NAME.fullmatch, await log.names()))
