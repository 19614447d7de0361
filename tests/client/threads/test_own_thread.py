"""`run_in_own_thread`, which runs name lookups, and file work under gevent."""

import os
import socket
from contextlib import ExitStack

import anyio
import pytest

from distinv._util.concurrency.own_thread import run_in_own_thread

pytestmark = pytest.mark.anyio


async def test_run_in_own_thread_raises_the_exception_of_its_work():
    with pytest.raises(ZeroDivisionError):
        await run_in_own_thread(lambda: 1 / 0, "worker")


async def test_run_in_own_thread_returns_although_a_fork_has_copied_its_sockets(monkeypatch):
    make_pair = socket.socketpair
    copies = ExitStack()

    def copied_pair():
        pair = make_pair()
        for end in pair:
            copies.callback(os.close, os.dup(end.fileno()))
        return pair

    monkeypatch.setattr(socket, "socketpair", copied_pair)
    with copies, anyio.fail_after(10):
        assert await run_in_own_thread(lambda: 7, "worker") == 7
