"""A fallback for older servers must also work when its key is retried after an unknown outcome."""

from __future__ import annotations

import pytest
from support.web.asgi_shop import COUNT

from distinv import OutcomeUnknown, VersionMismatch
from distinv.client.backend import ClientBackend
from distinv.inventory.protocol.commands import Command
from distinv.testing import jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


def lose_next_reply(monkeypatch, *, is_applied):
    """Make the servers act as in protocol 2, and leave the next command's outcome unknown."""
    begin, losses = ClientBackend.begin, [OutcomeUnknown("No reply.")]

    async def begin_in_protocol_2(backend, call, timeout):
        key = call.idempotency_key
        if Command(call.operations).protocol > 2:
            raise backend.attempts.checked(key, VersionMismatch("Upgrade all servers."))
        if not losses:
            return await begin(backend, call, timeout)
        if is_applied:
            await backend.end(await begin(backend, call, timeout))
        backend.attempts.doubt(key)
        raise losses.pop()

    monkeypatch.setattr(ClientBackend, "begin", begin_in_protocol_2)


@pytest.mark.parametrize("is_applied", [True, False])
async def test_put_location_can_be_retried(shop, monkeypatch, is_applied):
    lose_next_reply(monkeypatch, is_applied=is_applied)
    options = {"sellable": None, "idempotency_key": f"location-{is_applied}"}
    with pytest.raises(OutcomeUnknown):
        await shop.client.put_location("back", **options)
    assert (await shop.client.put_location("back", **options)).replayed == is_applied


@pytest.mark.parametrize("is_applied", [True, False])
async def test_scan_can_be_sent_again(shop, monkeypatch, is_applied):
    await shop.client.open_count()
    lose_next_reply(monkeypatch, is_applied=is_applied)
    for status in (504, 303):
        assert (await shop.post(COUNT, code="MUG", key=f"scan-{is_applied}")).status == status
    assert [line.counted for line in (await shop.client.get_count(1)).lines] == [1]


@pytest.mark.parametrize("is_applied", [True, False])
async def test_review_can_be_sent_again(shop, monkeypatch, is_applied):
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 2})
    address = f"{COUNT}&version={(await shop.client.get_count(1)).version}"
    lose_next_reply(monkeypatch, is_applied=is_applied)
    for status in (504, 303):
        assert (await shop.post(address, action="apply", key=f"book-{is_applied}")).status == status
    assert await shop.client.available("MUG") == 2


async def test_changed_review_is_not_called_unbooked_while_an_attempt_is_open(shop, monkeypatch):
    address = f"{COUNT}&version={(await shop.client.open_count()).version}"
    lose_next_reply(monkeypatch, is_applied=False)
    await shop.post(address, action="apply", key="changed")
    await shop.client.record_count(1, {"MUG": 2})
    assert (await shop.post(address, action="apply", key="changed")).status == 504
    assert await shop.client.available("MUG") == 5
    address = f"{COUNT}&version={(await shop.client.get_count(1)).version}"
    assert (await shop.post(address, action="apply", key="changed")).status == 303
