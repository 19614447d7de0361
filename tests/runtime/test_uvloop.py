"""Servers and clients on uvloop, whose timers differ from asyncio's."""

from contextlib import closing

import anyio
import pytest

from distinv._util.concurrency.eventloop import Alarm
from distinv.testing.processes import ServerProcesses

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return "asyncio", {"use_uvloop": True}


@pytest.mark.slow
async def test_alarm_with_zero_delay_can_be_rescheduled():
    with closing(Alarm()) as alarm, anyio.move_on_after(30) as patience:
        alarm.set(0)
        alarm.set(0.002)
        await alarm.wait()
    assert not patience.cancelled_caught


@pytest.mark.slow
async def test_uvloop_cluster_survives_loss_of_leader(quick_program):
    async with (
        ServerProcesses(backend="uvloop", program=quick_program) as servers,
        servers.client(timeout=60) as client,
    ):
        await client.put_item("MUG")
        await (await servers.leader()).kill()
        assert (await client.receive({"MUG": 1})).seq == 2
