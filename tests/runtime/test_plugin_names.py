"""The names under which a server reports its election and multicast."""

from pathlib import Path
from typing import Any

import pytest
from support.file_cluster import FileCluster, running

from distinv import hookimpl
from distinv.election.ring import Ring
from distinv.multicast.group import GroupMulticast, group

pytestmark = pytest.mark.anyio


class Tree(GroupMulticast):
    pass


class Plugin:
    @hookimpl
    def distinv_multicasts(self) -> dict[str, Any]:
        return {"tree": Tree}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"election": "ring", "multicast": "group"}, ("ring", "group", ("fanout", "group"))),
        ({"election": Ring, "multicast": group}, ("ring", "group", ("fanout", "group"))),
        ({"multicast": Tree}, ("bully", "Tree", ("fanout", "group"))),
        (
            {"multicast": Tree, "plugins": [Plugin()]},
            ("bully", "tree", ("fanout", "group", "tree")),
        ),
    ],
)
async def test_factory_is_reported_under_its_registered_name(
    options: dict[str, Any], expected: tuple[object, ...], tmp_path: Path
) -> None:
    shop = FileCluster(tmp_path, expect=1, storage="memory")
    async with running(shop.server(0, **options)), shop.client() as inventory:
        (server,) = (await inventory.cluster()).servers
    assert (server.election, server.multicast, server.multicasts) == expected
    assert server.elections == ("bully", "ring")
