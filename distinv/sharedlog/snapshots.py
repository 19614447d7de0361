"""Snapshots among the blobs of a shared log: the pieces first, and last the head that names them.

A snapshot is removed only when a later one is whole, so the latest head always has its pieces.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

import msgspec

from distinv.entry import SnapshotHead
from distinv.errors import LogUnavailable
from distinv.sharedlog.api import SharedLog

_NAME = re.compile(r"snapshot-([0-9a-f]{16})-(\d{20})-[0-9a-f]{32}-(head|\d+)")
_decode_head = msgspec.msgpack.Decoder(SnapshotHead).decode


def piece_name(head: SnapshotHead, offset: int | str) -> str:
    cluster, index = head.voters.cluster_id, head.position.index
    return f"snapshot-{cluster:016x}-{index:020}-{head.digest.hex()}-{offset}"


async def publish(log: SharedLog, head: SnapshotHead, piece_bytes: int) -> bool:
    """Call it after the last piece. False: the service has lost one, and the rest is removed."""
    name = piece_name(head, "head")
    pieces = [piece_name(head, offset) for offset in range(0, head.size_bytes, piece_bytes)]
    if await _has_all(log, pieces):
        await log.put(name, msgspec.msgpack.encode(head))
        if await _has_all(log, [name, *pieces]):
            return True
    for blob in (name, *pieces):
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
