"""The machinery really takes the paths, and causes the faults, that the other tests rely on."""

import os

import pytest
from machinery import on_one_server, through

pytestmark = pytest.mark.anyio

TRIES = 20
"""A timer can wake the client's loop just as a caller borrows the socket."""


async def borrowed_calls(till, call):
    before = till.borrowed_calls
    for _ in range(TRIES):
        await call()
    return till.borrowed_calls - before


@on_one_server
@through("blocking-borrowed")
async def test_callers_borrow_the_socket_for_commands_and_reads(shop):
    assert await borrowed_calls(shop.till, lambda: shop.till.receive({"MUG": 1})) > TRIES / 2
    assert await borrowed_calls(shop.till, lambda: shop.till.available("MUG")) > TRIES / 2


@on_one_server
@through("blocking-in-loop")
async def test_callers_leave_commands_and_reads_to_the_loop(shop):
    assert await borrowed_calls(shop.till, lambda: shop.till.receive({"MUG": 1})) == 0
    assert await borrowed_calls(shop.till, lambda: shop.till.available("MUG")) == 0


def test_disk_keeps_only_synced_names_and_synced_content(disk, tmp_path):
    def sync(path):
        descriptor = os.open(path, os.O_RDONLY)
        os.fsync(descriptor)
        os.close(descriptor)

    (tmp_path / "synced").write_bytes(b"old")
    (tmp_path / "only named").write_bytes(b"lost")
    sync(tmp_path / "synced")
    sync(tmp_path)
    (tmp_path / "synced").write_bytes(b"new")
    (tmp_path / "not named").write_bytes(b"lost")
    sync(tmp_path / "not named")

    assert disk.image(tmp_path) == {"synced": b"old", "only named": b""}
