"""The hint about other clusters that is added when no server responds."""

import argparse
import socket
from typing import NoReturn

import anyio
import pytest
from support.cli.beacons import beacon, datagrams

from distinv.cli import connection
from distinv.cli.connection import with_cluster_hint
from distinv.cli.problems import describe
from distinv.discovery.beacon import LOOPBACK_BROADCAST
from distinv.errors import NoServer, Rejected
from distinv.testing.ports import free_port
from distinv.wire.codec import encode

pytestmark = pytest.mark.anyio

DEADLINE_S = 30


def options(port: int, *, servers: str | None = None) -> argparse.Namespace:
    return argparse.Namespace(
        cluster="shpo",
        servers=servers,
        discovery=None,
        key=None,
        insecure=False,
        timeout=None,
        beacon_port=port,
        loss=0.0,
        seed=None,
    )


async def nobody() -> NoReturn:
    raise NoServer("No server of the cluster 'shpo' answers.")


@pytest.fixture(autouse=True)
def _at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "SOON_S", 0.0)


async def test_no_server_error_lists_other_clusters() -> None:
    """A mistyped cluster name is the usual cause."""
    port = free_port()

    async def announce() -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            while True:
                for data in datagrams(encode(beacon("shop"))):
                    sender.sendto(data, (LOOPBACK_BROADCAST, port))
                await anyio.sleep(0.01)

    failure: NoServer | None = None
    with anyio.fail_after(DEADLINE_S):
        async with anyio.create_task_group() as group:
            group.start_soon(announce)
            try:
                await with_cluster_hint(options(port), nobody)
            except NoServer as error:
                failure = error
            group.cancel_scope.cancel()
    assert failure is not None
    assert describe(failure)["message"] == (
        "No server of the cluster 'shpo' answers. Found other clusters: 'shop'. Check the name "
        "given with --cluster."
    )


async def test_no_server_error_suggests_doctor_if_no_cluster_is_found(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def nobody_for_a_while() -> NoReturn:
        await anyio.wait_all_tasks_blocked()
        await nobody()

    monkeypatch.setattr(connection, "LISTEN_S", 0.0)
    with pytest.raises(NoServer) as raised:
        await with_cluster_hint(options(free_port()), nobody_for_a_while)
    assert "run `distinv doctor` for details" in describe(raised.value)["message"]


async def test_other_clusters_are_not_suggested_if_servers_are_given() -> None:
    with pytest.raises(NoServer) as raised:
        await with_cluster_hint(options(free_port(), servers="127.0.0.1:1"), nobody)
    assert describe(raised.value)["message"] == "No server of the cluster 'shpo' answers."


async def test_cluster_hint_does_not_change_results_or_unrelated_errors() -> None:
    async def refuse() -> NoReturn:
        raise Rejected("no")

    async def succeed() -> int:
        return 7

    with pytest.raises(Rejected):
        await with_cluster_hint(options(free_port()), refuse)
    assert await with_cluster_hint(options(free_port()), succeed) == 7
