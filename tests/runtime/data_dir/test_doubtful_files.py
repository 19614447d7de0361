"""A server changes nothing that it cannot vouch for, and trusts a store that passes its check."""

import anyio
import pytest
from support.file_cluster import running
from support.polling import eventually
from support.runtime.journal_damage import cluster_in, damage, files_in, make_history
from support.runtime.store_repair_kit import short_log, stock

from distinv.errors import StoreDamaged

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


async def test_server_with_a_lost_journal_changes_no_file_while_it_is_alone(tmp_path):
    cluster, directory = cluster_in(tmp_path), tmp_path / "node-0"
    await make_history(cluster)
    damage(directory, "last write")
    before = files_in(directory)

    async with cluster.server(0) as server:
        await anyio.sleep(5)
        assert "has a damaged journal" in server.status().store_problem

    assert files_in(directory) == before


async def test_full_check_clears_the_mark_of_a_passing_read_error(tmp_path):
    cluster = short_log(tmp_path, expect=1)
    async with running(cluster.server(1)) as (server,), cluster.client() as client:
        await stock(client, server)

        server._engine.machine._database.note_damage(StoreDamaged("a read has failed"))
        await eventually(lambda: server.status().store_problem)
        await eventually(lambda: not server.status().store_problem)

        assert await client.available("MUG") == 9
