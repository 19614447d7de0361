"""`InventoryClient.switch` on servers with real files."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import anyio
import pytest
from support.file_cluster import FileCluster, leader_of, running
from support.polling import DEADLINE_S, eventually

from distinv import Cluster, InvalidRequest, PermissionDenied
from distinv.credentials import make_claims, write_credential
from distinv.election.api import ElectionFactory
from distinv.election.ring import Ring
from distinv.plugins.hookspecs import hookimpl
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.recovery import recover
from distinv.runtime.maintenance.restore import restore
from distinv.transport.api import Address
from distinv.transport.memory import MemoryTransport
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


class Circle:
    @hookimpl
    def distinv_elections(self) -> Mapping[str, ElectionFactory]:
        return {"circle": Ring}


def in_use(server: Cluster) -> tuple[str, str]:
    return server.status().election, server.status().multicast


@pytest.mark.slow
async def test_servers_join_the_group_when_they_switch_to_it(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "distinv")
    shop = FileCluster(tmp_path, plugins=[Circle()])
    async with running(*map(shop.server, range(3))) as servers, shop.client() as client:
        await client.put_item("mug")
        for multicast in "group", "fanout", "group":
            caplog.clear()
            await client.switch(election="circle", multicast=multicast)
            assert in_use(leader_of(servers)) == ("circle", multicast)
            with anyio.fail_after(DEADLINE_S):
                while multicast == "group" and "sending each batch once" not in caplog.text:
                    await client.receive({"mug": 1})
                    await anyio.sleep(0.01)


@pytest.mark.slow
async def test_servers_keep_working_if_joining_the_group_raises(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def join_group(self: MemoryTransport, group: Address) -> None:
        raise OSError("no such device")

    monkeypatch.setattr(MemoryTransport, "join_group", join_group)
    shop = FileCluster(tmp_path)
    async with running(*map(shop.server, range(3))), shop.client() as client:
        await client.switch(multicast="group")
        await eventually(lambda: caplog.text.count("no such device; this server will") == 3)
        await client.put_item("mug")


@pytest.mark.slow
@pytest.mark.parametrize("how", ["restart", "recover", "restore", "restore until"])
async def test_choice_outlives_the_cluster(tmp_path: Path, how: str) -> None:
    shop = FileCluster(tmp_path, expect=1)
    async with shop.server(0), shop.client() as client:
        await client.put_item("mug")
        receipt = await client.receive({"mug": 1})
        await client.switch(election="ring", multicast="group")
    if how == "recover":
        recover(tmp_path / "node-0")
    elif how != "restart":
        back_up(tmp_path / "node-0", tmp_path / "copy")
        until = receipt.seq if "until" in how else None
        restore(tmp_path / "copy", tmp_path / "node-1", until=until)
    async with shop.server(int("restore" in how)) as server, shop.client() as client:
        await client.receive({"mug": 1})
        assert in_use(server) == ("ring", "group")


@pytest.mark.slow
async def test_switch_needs_the_right_to_operate_and_valid_names(tmp_path: Path) -> None:
    key = bytes(range(32))
    shop = FileCluster(tmp_path, expect=1, key=key)

    def holder(may: str) -> Any:
        credential = make_credential(key, make_claims(may, may))
        return shop.client(may, key=write_credential(credential).encode())

    async with shop.server(0) as server, holder("office") as office, holder("operate") as operator:
        with pytest.raises(PermissionDenied, match="operate"):
            await office.switch(election="ring")
        for name in None, "", Ring, "ring/group", "\udc80", "x" * 5_000, "rung":
            with pytest.raises(InvalidRequest, match="election"):
                await operator.switch(election=name)
        assert in_use(server) == ("bully", "fanout")
        await operator.switch(election="ring")
        assert in_use(server) == ("ring", "fanout")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "advice"),
    [
        ({}, ""),
        ({"election": Ring, "multicast": "group"}, ""),
        ({"election": "bully"}, "run `distinv switch --cluster shop --election bully`"),
        ({"multicast": "fanout"}, "run `distinv switch --cluster shop --multicast fanout`"),
        ({"election": type("Mine", (Ring,), {})}, "To use Mine, give it a NAME"),
    ],
)
async def test_switch_warns_only_if_it_overrides_an_explicit_plugin(
    options: dict[str, Any], advice: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("WARNING", "distinv")
    shop = FileCluster(tmp_path, 1)
    async with running(shop.server(0)), shop.client() as client:
        await client.switch(election="ring", multicast="group")
    async with running(shop.server(0, **options)) as (server,):
        assert in_use(server) == ("ring", "group")
    assert caplog.text.count("overrides") == (1 if advice else 0)
    assert advice in caplog.text
