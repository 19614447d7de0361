"""A server that is older than its cluster stops with a clear error and loses no data."""

from pathlib import Path

import anyio
import msgspec
import pytest
from support.file_cluster import FileCluster, running
from support.polling import DEADLINE_S

from distinv.entry import EntryKind, make_entry
from distinv.errors import UpgradeNeeded
from distinv.storage.api import EntryRecord, StorageContext
from distinv.storage.journal import journal_storage

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


LATER = 250
"""A kind number that no release defines."""


async def add_to_journal(shop: FileCluster, node: Path, kind: int, payload: bytes) -> int:
    """Run a server, append an entry as a newer release would, and return the entry's index."""
    async with running(shop.server(0)), shop.client() as inventory:
        await inventory.put_item("a")
    journal = journal_storage(StorageContext(node))
    last = journal.recover().entries[-1]
    entry = make_entry(last.position, last.ballot, last.time_us, kind, payload)
    journal.commit([EntryRecord(entry)])
    journal.close()
    return entry.index


def stored(node: Path) -> list[bytes]:
    return [each.read_bytes() for each in sorted((node / "journal").iterdir())]


async def test_entry_from_a_newer_release_prevents_startup(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)
    node = tmp_path / "node-0"
    index = await add_to_journal(shop, node, LATER, b"from the future")
    before = stored(node)
    with anyio.fail_after(DEADLINE_S), pytest.raises(UpgradeNeeded) as error:
        await shop.server(0).__aenter__()
    assert str(error.value) == (
        f"entry {index} has a kind that this release does not know. The cluster runs a newer "
        "release; upgrade this server"
    )
    assert stored(node) == before


@pytest.mark.slow
async def test_committed_command_from_a_newer_release_stops_the_server(
    tmp_path: Path,
) -> None:
    shop = FileCluster(tmp_path, expect=1)
    batch = msgspec.msgpack.encode([[LATER, 1]])
    index = await add_to_journal(shop, tmp_path / "node-0", EntryKind.COMMANDS, batch)
    told: list[str] = []
    with anyio.fail_after(DEADLINE_S), pytest.raises(UpgradeNeeded) as error:
        async with shop.server(0) as server:
            await server.ready()
    told.append(str(error.value))
    with anyio.fail_after(DEADLINE_S), pytest.raises(UpgradeNeeded) as error:
        async with shop.server(0) as server:
            await server.ready()
    told.append(str(error.value))
    assert set(told) == {
        f"entry {index} contains a command from a later release; upgrade this server"
    }, "the entry must fail on every start and never be skipped"
