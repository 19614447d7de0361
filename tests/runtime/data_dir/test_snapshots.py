"""An incoming snapshot is stored on disk chunk by chunk, so that its transfer can resume."""

from hashlib import blake2b
from pathlib import Path

import pytest

from distinv.config import Limits
from distinv.entry import Ballot, ClusterId, NodeId, Position, SnapshotHead, Voter, VoterSet
from distinv.errors import StorageError
from distinv.inventory.database.snapshot import DIGEST_BYTES
from distinv.runtime.snapshots import FileSnapshots

PIECE = 100_000
DATA = bytes(range(256)) * 1_000
HEAD = SnapshotHead(
    Position(9, Ballot(3, NodeId(2)), bytes(16)),
    1_000,
    1,
    Ballot(1, NodeId(1)),
    VoterSet("shop", ClusterId(77), (Voter(NodeId(1), "north"),)),
    len(DATA),
    blake2b(DATA, digest_size=DIGEST_BYTES).digest(),
)


def test_partial_snapshot_resumes_after_a_restart(tmp_path: Path) -> None:
    snapshots = FileSnapshots(tmp_path, Limits())
    snapshots.begin(HEAD)
    snapshots.write(0, DATA[:PIECE])
    later = FileSnapshots(tmp_path, Limits())
    assert later.resume() == (HEAD, PIECE)
    for offset in range(PIECE, len(DATA), PIECE):
        later.write(offset, DATA[offset : offset + PIECE])
    assert (tmp_path / "incoming.sqlite3").read_bytes() == DATA


def test_begin_discards_the_partial_snapshot(tmp_path: Path) -> None:
    snapshots = FileSnapshots(tmp_path, Limits())
    snapshots.begin(HEAD)
    snapshots.write(0, DATA[:PIECE])
    snapshots.begin(HEAD)
    assert snapshots.resume() == (HEAD, 0)


def test_startup_deletes_only_generated_snapshot_files(tmp_path: Path) -> None:
    own = {"snapshot-1.sqlite3", "snapshot-12.sqlite3.part", "snapshot-2.sqlite3-journal"}
    others = {"snapshot-monday.sqlite3", "snapshot-2026-11-23.sqlite3", "snapshot-1.sqlite3.gz"}
    for name in own | others:
        (tmp_path / name).touch()
    FileSnapshots(tmp_path, Limits())
    assert {path.name for path in tmp_path.iterdir()} == others


def test_full_disk_is_reported_by_the_chunk_write(tmp_path: Path) -> None:
    if not Path("/dev/full").exists():
        pytest.skip("requires /dev/full")
    snapshots = FileSnapshots(tmp_path, Limits())
    snapshots.begin(HEAD)
    (tmp_path / "incoming.sqlite3").unlink()
    (tmp_path / "incoming.sqlite3").symlink_to("/dev/full")
    with pytest.raises(StorageError, match="the disk is full"):
        snapshots.write(0, DATA[:PIECE])


def test_chunk_write_fails_if_the_incoming_file_is_gone(tmp_path: Path) -> None:
    snapshots = FileSnapshots(tmp_path, Limits())
    snapshots.begin(HEAD)
    (tmp_path / "incoming.sqlite3").unlink()
    with pytest.raises(StorageError, match="a file operation failed"):
        snapshots.write(PIECE, DATA[PIECE:])
    assert snapshots.resume() is None
