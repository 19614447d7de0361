"""A cluster with real files and a short log, for tests of repairs."""

import sqlite3
from contextlib import closing

import anyio
from attrs import evolve

from distinv.config import SECOND
from distinv.runtime import driver
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing.cluster import quick
from support.configs import with_timing
from support.file_cluster import FileCluster
from support.polling import eventually


def short_log(directory, *, shared=False, expect=3):
    config = with_timing(quick(), compact_us=SECOND // 2, beacon_us=SECOND // 2)
    config = evolve(config, limits=evolve(config.limits, log_keep_entries=4))
    if shared:
        log = MemoryLogService(lambda: driver.calendar_us()).open
        return FileCluster(directory, None, config=config, log=log)
    return FileCluster(directory, expect, config=config)


async def stock(client, server):
    await anyio.sleep(2)  # The servers learn each other's versions, in virtual time.
    await client.put_item("MUG")
    for _ in range(9):
        await client.receive({"MUG": 1})
    await eventually(lambda: server._engine.node.log.base.index > 3)


def change_level(store):
    with closing(sqlite3.connect(store)) as database, database:
        assert database.execute("UPDATE levels SET on_hand = on_hand + 64").rowcount


def is_repaired(server):
    engine = server._engine
    return bool(engine.maintenance.repairs) and not engine.node.withdrawn
