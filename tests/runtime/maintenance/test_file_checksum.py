"""Every reader checks the checksum of a backup or an archive."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from benchmarks.failures.damaged_files import PAGE_BYTES, READERS, answer, make_files, measure
from distinv import InventoryStore, StorageError
from distinv.cli.main import main
from distinv.inventory.database.file_checksum import verify_checksum, write_checksum
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.ledger_archive import archive_store, read_ledger
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import verify


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> dict[str, bytes]:
    return make_files(tmp_path_factory.mktemp("files"), orders=20)


@pytest.fixture(params=["backup", "archive"])
def path(request: pytest.FixtureRequest, files: dict[str, bytes], tmp_path: Path) -> Path:
    (tmp_path / "file").write_bytes(files[request.param])
    return tmp_path / "file"


def flipped(data: bytes, at: int) -> bytes:
    return data[:at] + bytes([data[at] ^ (1 << at % 8)]) + data[at + 1 :]


@pytest.mark.slow
def test_every_reader_refuses_random_damage(path: Path) -> None:
    assert measure(path.read_bytes(), 10, seed=1) == {name: {"refused": 10} for name in READERS}


def damaged_at_the_ends(data: bytes) -> Iterator[bytes]:
    yield from (flipped(data, at) for at in range(100))
    for start, end in (24, 28), (72, 92), (72, 100), (16, 100), (0, PAGE_BYTES):
        yield data[:start] + bytes(end - start) + data[end:]
    yield from (data[:size] for size in (16, 50, PAGE_BYTES, -PAGE_BYTES, -1))
    yield data + b"\0"


@pytest.mark.slow
@pytest.mark.parametrize("reader", READERS)
def test_damaged_header_or_length_does_not_hide_the_checksum(
    files: dict[str, bytes], reader: str
) -> None:
    for data in damaged_at_the_ends(files["archive"]):
        assert answer(READERS[reader], data) is None


@pytest.mark.slow
def test_file_opened_as_a_store_keeps_working_and_can_be_backed_up(path: Path) -> None:
    InventoryStore(path).close()
    for on_hand in (17, 16):
        with InventoryStore(path) as store:
            store.ship({"SKU-0": 1})
            assert store.level("SKU-0").on_hand == on_hand
            assert list(read_ledger(path, 0))[-1].on_hand_after == on_hand
        assert verify(path).problems == ()
    restore(path, path.with_name("node"), cluster_name="shop")
    assert verify_checksum(back_up(path.with_name("node"), path.with_name("again")).path)


@pytest.mark.slow
def test_refused_file_is_neither_changed_nor_left_locked(path: Path) -> None:
    intact = path.read_bytes()
    path.write_bytes(damaged := flipped(intact, 5_000))
    other = path.with_name("other")
    InventoryStore(other).close()
    with pytest.raises(StorageError, match="checksum"):
        InventoryStore(path)
    for store, target in (path, path.with_name("new")), (other, path):
        with pytest.raises(StorageError, match="checksum"):
            archive_store(store, 5, target)
    assert "checksum" in verify(path).problems[0]
    assert path.read_bytes() == damaged
    path.write_bytes(intact)
    InventoryStore(path).close()


def change_a_level(path: Path) -> None:
    with closing(sqlite3.connect(path)) as database, database:
        database.execute("UPDATE levels SET on_hand = 99")


@pytest.mark.slow
def test_read_ledger_checks_a_file_without_a_checksum_in_full(path: Path) -> None:
    change_a_level(path)
    assert not verify_checksum(path)
    with pytest.raises(StorageError, match="is damaged"):
        read_ledger(path, 1)


def test_copy_with_data_in_its_wal_gets_no_checksum(path: Path) -> None:
    Path(f"{path}-wal").write_bytes(b"frames")
    with pytest.raises(OSError, match="incomplete"):
        write_checksum(path)


def outvote(store: Path) -> None:
    store.with_name("outvoted").touch()


@pytest.mark.slow
@pytest.mark.parametrize("damage", [change_a_level, outvote])
def test_backup_and_verify_advise_keeping_a_damaged_store(
    path: Path, damage: Callable[[Path], None], capsys: pytest.CaptureFixture[str]
) -> None:
    node, new = path.with_name("node"), path.with_name("new")
    damage(restore(path, node, cluster_name="shop").path)
    for command in ["verify"], ["backup", str(new), "--data"]:
        assert main([*command, str(node)]) != 0
        printed = "".join(capsys.readouterr())
        assert "keep the files, and run `distinv salvage`" in printed
        assert "empty" not in printed
    assert not new.exists()
