"""The simulator exercises deferred apply and detects violations of its invariants."""

from collections.abc import Callable

import pytest

from distinv.core.follower import Follower
from distinv.server.applier import Applier
from distinv.server.engine import Engine
from distinv.testing.simulator.simulation import simulate

Fault = Callable[[pytest.MonkeyPatch], None]


def deadline_ignores_deferred_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    original = Engine.deadline

    def deadline(engine: Engine) -> int:
        waiting, engine.applier.waiting = engine.applier.waiting, False
        due = original(engine)
        engine.applier.waiting = waiting
        return due

    monkeypatch.setattr(Engine, "deadline", deadline)


def leader_defers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Applier, "defers", lambda applier, now: now < applier.defer_until)


def follower_defers_for_clients(monkeypatch: pytest.MonkeyPatch) -> None:
    def defers(applier: Applier, now: int) -> bool:
        node = applier._context.node
        return now < applier.defer_until and type(node.role) is Follower and bool(node.leader)

    monkeypatch.setattr(Applier, "defers", defers)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "failure"),
    [
        (deadline_ignores_deferred_entries, "for longer than one heartbeat interval"),
        (leader_defers, "although it is not following a leader"),
        (follower_defers_for_clients, "delays applying entries although a client is waiting"),
    ],
)
def test_simulator_detects_a_server_that_wrongly_delays_applying_entries(
    fault: Fault, failure: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    fault(monkeypatch)
    assert any(failure in simulate(seed).failure for seed in range(100))
