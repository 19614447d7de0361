"""`distinv doctor` explains which of UDP and TCP reach the servers."""

from pathlib import Path

import anyio.to_thread
import pytest
from support.cli.command_line import CommandLine

from distinv import Cluster
from distinv.testing.ports import free_port

pytestmark = pytest.mark.anyio


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.parametrize(
    ("transport", "said"),
    [("udp", "north does not answer on TCP"), ("tcp", "UDP does not reach north, but TCP does")],
)
async def test_doctor_explains_a_server_with_one_transport(
    distinv: CommandLine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, transport: str, said: str
) -> None:
    monkeypatch.setattr("distinv.cli.doctor.transport_checks.TIMEOUT_S", 0.05)

    async def poll_once(client, seconds):
        return list(await client.status(digest=False, timeout=30))

    monkeypatch.setattr("distinv.cli.doctor.command._poll_status", poll_once)
    address = f"127.0.0.1:{free_port()}"
    settings = {"bind": address, "servers": [address], "transport": transport, "storage": "memory"}
    async with Cluster(
        "shop", server_name="north", data_dir=tmp_path, expect=1, **settings
    ) as server:
        await server.ready()
        doctor = ("doctor", "--cluster", "shop", "--servers", address, "--timeout", "30")
        ran = await anyio.to_thread.run_sync(distinv, *doctor)
    assert ran.status == 0
    assert said in ran.out
