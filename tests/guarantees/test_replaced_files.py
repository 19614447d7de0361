"""A power failure leaves the old or the new version of a file, and the new one once it is saved."""

import errno
from collections.abc import Callable
from pathlib import Path

import pytest
from machinery.disk import Disk

import distinv
from distinv import InventoryStore
from distinv._util.disk.durable import replace_file, replacement, sync_path
from distinv.cli.cluster.keys import write_secret
from distinv.entry import NodeId
from distinv.inventory.database.file import replace_store
from distinv.layout import Layout
from distinv.runtime.data_dir.addresses_file import ADDRESSES_FILE, SavedAddresses, save_addresses
from distinv.runtime.data_dir.affiliation_file import AFFILIATION_FILE, save_affiliation
from distinv.runtime.data_dir.copies_file import COPIES_FILE, save_copies
from distinv.runtime.data_dir.keyring_file import KEYRING_FILE, open_keyring
from distinv.runtime.data_dir.never_vote_file import ABSTENTION_FILE, save_abstention
from distinv.server.peers.affiliation import Affiliation
from distinv.wire.keyring import make_box
from distinv.wire.messages import CopyRecords


def save_membership(path: Path, version: int) -> None:
    save_affiliation(path.parent, Affiliation(version))


def save_removal(path: Path, version: int) -> None:
    save_abstention(path.parent, NodeId(1), version)


def save_hints(path: Path, version: int) -> None:
    save_addresses(path.parent, SavedAddresses(0, {NodeId(1): ("127.0.0.1", version)}))


def save_keyring(path: Path, version: int) -> None:
    keyring = open_keyring(path.parent, bytes(32), print)
    assert keyring.add_untrusted(make_box(keyring.offer(), bytes([version]) * 32)) == ""


def save_layout(path: Path, version: int) -> None:
    Layout(kind="stock", columns={"sku": "sku"}, location=f"shelf-{version}").save(path)


def save_export(path: Path, version: int) -> None:
    with InventoryStore() as store:
        store.put_item("MUG")
        store.receive({"MUG": version})
        store.export(path)


def save_copy_records(path: Path, version: int) -> None:
    save_copies(path.parent, CopyRecords(version, ()))


def save_store(path: Path, version: int) -> None:
    new = path.with_name("incoming")
    new.write_text(str(version))
    sync_path(new)
    replace_store(new, str(path))


SAVERS: dict[str, Callable[[Path, int], None]] = {
    AFFILIATION_FILE: save_membership,
    ABSTENTION_FILE: save_removal,
    ADDRESSES_FILE: save_hints,
    COPIES_FILE: save_copy_records,
    KEYRING_FILE: save_keyring,
    "layout.toml": save_layout,
    "stock.csv": save_export,
    "store.sqlite3": save_store,
}


@pytest.mark.parametrize("name", SAVERS)
def test_replaced_file_survives_a_power_failure(disk: Disk, tmp_path: Path, name: str) -> None:
    path = tmp_path / name
    SAVERS[name](path, 1)
    old = path.read_bytes()
    survivors = set()

    def cut_power() -> None:
        survivors.add(disk.image(tmp_path).get(name))
        survivors.add(disk.synced_content(path))  # A rename can reach the disk without a sync.

    disk.before_each_sync = cut_power
    SAVERS[name](path, 2)
    new = path.read_bytes()
    assert new != old
    assert survivors == {old, new}
    assert disk.image(tmp_path)[name] == new


def test_new_key_file_survives_a_power_failure(disk: Disk, tmp_path: Path) -> None:
    write_secret(str(tmp_path / "key"), "secret")
    assert disk.image(tmp_path) == {"key": b"secret"}


def test_replace_file_syncs_both_directories(disk: Disk, tmp_path: Path) -> None:
    disk.restore(tmp_path / "data", {"inbox": {"file": b"new"}, "file": b"old"})
    replace_file(tmp_path / "data/inbox/file", tmp_path / "data/file")
    assert disk.image(tmp_path / "data") == {"inbox": {}, "file": b"new"}


@pytest.mark.parametrize("content", ["old", "new"])
def test_replacement_reports_a_failed_sync(disk: Disk, tmp_path: Path, content: str) -> None:
    path = tmp_path / "file"
    path.write_text("old")

    def fail() -> None:
        if path.read_text() == content:
            raise OSError(errno.EIO, "bad disk")

    disk.before_each_sync = fail
    with pytest.raises(OSError, match="bad disk"), replacement(path) as new:
        new.write_text("new")
    assert list(tmp_path.iterdir()) == [path]
    assert path.read_text() == content


def test_only_the_journal_bypasses_replace_file() -> None:
    """The journal keeps its new file open, and its own tests inject a fault into every step."""
    package = Path(distinv.__file__).parent
    users = {path for path in package.rglob("*.py") if b"platforms.replace(" in path.read_bytes()}
    assert users == {package / "_util/disk/durable.py", package / "storage/files.py"}
