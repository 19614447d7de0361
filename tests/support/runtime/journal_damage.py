"""A cluster with a short history in real files, and a way to damage its journals."""

from attrs import evolve

from distinv.config import SECOND
from distinv.runtime import driver
from distinv.runtime.snapshots import STORE_FILE
from distinv.sharedlog.memory import MemoryLogService
from distinv.storage.format import SECTOR_BYTES
from distinv.testing.cluster import quick
from support.configs import with_timing
from support.file_cluster import FileCluster, running
from support.polling import eventually


def cluster_in(directory, count=3, *, shared=False, **limits):
    config = with_timing(quick(), compact_us=SECOND // 2)
    config = evolve(config, limits=evolve(config.limits, **limits))
    if shared:
        log = MemoryLogService(lambda: driver.calendar_us()).open
        return FileCluster(directory, None, config=config, log=log)
    return FileCluster(directory, count, config=config)


async def deliver(client, servers):
    await client.put_item("MUG")
    for number in range(10):
        await client.receive({"MUG": 1}, reference=f"delivery-{number}")
    await eventually(lambda: all(each.status().seq == 11 for each in servers))


async def make_history(cluster, count=3):
    """Run the servers once, and return their ids."""
    async with running(*map(cluster.server, range(count))) as servers, cluster.client() as client:
        await deliver(client, servers)
        return [each.node_id for each in servers]


def damage(directory, where, garbage=b"x" * 16):
    """Overwrite a part of a journal: some text in it, its "last write", or "unused space"."""
    segment = min((directory / "journal").glob("*.segment"))
    data = segment.read_bytes()
    end = len(data.rstrip(b"\0"))
    places = {"last write": end - len(garbage), "unused space": end + 20 * SECTOR_BYTES}
    with segment.open("r+b") as file:
        file.seek(places.get(where) or data.index(where.encode()))
        file.write(garbage)


def files_in(directory):
    found = [*directory.glob("journal/*"), directory / STORE_FILE]
    return {path.name: path.read_bytes() for path in found}
