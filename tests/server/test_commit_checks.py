"""A leader that is heard, and answers reads, may still commit nothing."""

from __future__ import annotations

import pytest
from roster_stage import MS, Shop, status

from distinv.api import calls
from distinv.client.open_calls import Completion
from distinv.errors import InvalidRequest
from distinv.server import commit_checks
from distinv.server.engine import Engine
from distinv.testing.simulator.servers import SimServer
from distinv.wire.messages import Append


def check(shop: Shop) -> Completion:
    till = shop.till
    call = till.session.admin_request("check", 0, till.now, till.now + 2_000 * MS)
    till.wake(shop.world.now)
    return shop.ends(call)


def drop_appends(monkeypatch: pytest.MonkeyPatch) -> None:
    """Heartbeats still arrive."""
    step = Engine._step

    def lossy(engine: Engine, event: object, now: int) -> None:
        if not isinstance(getattr(event, "message", None), Append):
            step(engine, event, now)  # type: ignore[arg-type]

    monkeypatch.setattr(Engine, "_step", lossy)


def monitor(shop: Shop, server: SimServer, seconds: int) -> int:
    """As the driver does. Returns the whole seconds of the stall."""
    assert server.engine is not None
    for _ in range(seconds):
        server.engine.control.commits.monitor(server.now)
        server.wake(shop.world.now)
        shop.run_for(1_000 * MS)
    return server.engine.control.commits.stalled_us // 1_000_000


def test_a_check_commits_an_entry_and_changes_nothing_else() -> None:
    shop = Shop(3)
    leader = shop.settle()
    before = status(leader)
    assert check(shop).error is None
    after = status(leader)
    assert (after.applied, after.seq, after.sessions) == (before.applied + 1, 0, 0)
    assert leader.engine is not None
    assert not leader.engine.node.has_client_data, "an unused cluster can still dissolve"


def test_a_check_fails_while_only_heartbeats_arrive(monkeypatch: pytest.MonkeyPatch) -> None:
    shop = Shop(3)
    leader = shop.settle()
    drop_appends(monkeypatch)
    assert check(shop).error is not None
    assert leader.leads
    monkeypatch.undo()
    assert check(shop).error is None


@pytest.mark.parametrize("leader_is_old", [False, True])
def test_a_follower_checks_for_a_client_that_cannot_reach_the_leader(
    leader_is_old: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = Shop(3)
    leader = shop.settle()
    shop.world.block(shop.till.host, leader.host, 1 << 60)
    shop.put_mugs()
    if leader_is_old:
        monkeypatch.setattr(commit_checks, "NOOP_REQUESTS_SINCE", 255)
    assert type(check(shop).error) is (InvalidRequest if leader_is_old else type(None))


@pytest.mark.parametrize("leads", [False, True])
def test_a_monitored_server_notices_a_stall_in_an_idle_shop(
    leads: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = Shop(3)
    before = status(shop.settle()).applied
    server = next(each for each in shop.servers if each.leads is leads)
    assert monitor(shop, server, 14) == 0
    assert status(server).applied == before + 1
    drop_appends(monkeypatch)
    assert monitor(shop, server, 16) >= 5
    monkeypatch.undo()
    assert monitor(shop, server, 2) == 0


def test_a_follower_notices_entries_that_do_not_arrive(monkeypatch: pytest.MonkeyPatch) -> None:
    """By the heartbeats: a leader of an earlier release cannot be asked for an entry."""
    monkeypatch.setattr(commit_checks, "NOOP_REQUESTS_SINCE", 255)
    shop = Shop(3)
    shop.settle()
    shop.put_mugs()
    follower = next(each for each in shop.servers if not each.leads)
    assert monitor(shop, follower, 12) == 0
    drop_appends(monkeypatch)
    shop.till.submit(calls.receive({"mug": 1}))
    assert monitor(shop, follower, 8) >= 5
