"""A server is soon done with a client that has closed or was killed."""

from __future__ import annotations

import pytest
from roster_stage import MS, Shop

from distinv.transport.api import Address


@pytest.mark.parametrize(("says_goodbye", "grace_ms"), [(True, 0), (False, 5_000)])
def test_a_client_that_has_gone_is_left_alone(
    says_goodbye: bool, grace_ms: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = Shop(4, late=(3,))
    shop.settle()
    shop.put_mugs()
    till, send = shop.till, shop.world.send
    sent: list[bytes] = []

    def count(source: Address, target: Address, data: bytes) -> None:
        if target == till.address:
            sent.append(data)
        send(source, target, data)

    monkeypatch.setattr(shop.world, "send", count)
    for target, data in till.session.goodbye(till.now) if says_goodbye else ():
        send(till.address, target, data)
    till.stop()
    shop.start(shop.servers[3])  # the server list changes
    shop.run_for(grace_ms * MS)
    sent.clear()
    shop.run_for(5_000 * MS)
    assert sent == []
