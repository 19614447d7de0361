"""Run the `distinv` CLI and kill it after STEPS commands: `killed_caller.py STEPS ARGUMENTS…`."""

import os
import signal
import sys
from typing import Any

import anyio

from distinv.cli.main import main
from distinv.client.backend import ClientBackend

steps_left = int(sys.argv[1])
send = ClientBackend.send
one_at_a_time = anyio.Lock()


async def command(backend: ClientBackend, call: Any, timeout: float | None) -> Any:
    global steps_left
    async with one_at_a_time:
        value = await send(backend, call, timeout)
        steps_left -= 1
        if not steps_left:
            os.kill(os.getpid(), signal.SIGKILL)
        return value


ClientBackend.send = command
sys.exit(main(sys.argv[2:]))
