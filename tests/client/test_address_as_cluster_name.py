"""The error for a cluster name that is really an address shows the right call."""

import pytest

from distinv.client.availability import ConnectionProblems


def error_for(name: str) -> str:
    return str(ConnectionProblems(name, has_key=False).unavailable("", connected=False))


@pytest.mark.parametrize(
    ("name", "servers"),
    [
        ("localhost:4747", '["localhost:4747"]'),
        ("[::1]:4747", '["[::1]:4747"]'),
        ("tcp://db:4747/", '["db:4747"]'),
        ("a:1, b:2", '["a:1", "b:2"]'),
        ("localhost", '["localhost:PORT"]'),
        ("127.0.0.1", '["127.0.0.1:PORT"]'),
    ],
)
def test_no_server_shows_where_an_address_belongs(name: str, servers: str) -> None:
    assert f'InventoryClient("shop", servers={servers})' in error_for(name)


@pytest.mark.parametrize("name", ["shop", "shop.eu", "shop:eu"])
def test_no_server_takes_no_ordinary_name_for_an_address(name: str) -> None:
    assert "InventoryClient(" not in error_for(name)
