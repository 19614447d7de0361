"""The simulator accepts `VersionMismatch` only while some server's protocol version is unknown."""

import pytest
from attrs import evolve

from distinv.core.protocols import Protocols
from distinv.inventory.protocol import commands
from distinv.server.clients.handler import ClientHandler
from distinv.server.context import LeadershipView
from distinv.testing.simulator.cluster.cluster import SimCluster
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.simulation import Outcome, simulate
from distinv.wire.versions import NEWEST_PROTOCOL


@pytest.fixture(autouse=True)
def ship_needs_the_newest_protocol(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(commands.OPERATION_SINCE, commands.Ship, NEWEST_PROTOCOL)


def run(seed: int) -> Outcome:
    """Run a short simulation of three servers without faults."""
    plan = evolve(draw_plan(seed, hostile=False), loss=0.0)
    plan = evolve(
        plan, faults=(), servers=3, late=(), think_us=5_000, duration_us=10**6, events=1_500
    )
    return simulate(seed, plan=plan, trace=True)


def first_failure() -> str:
    return next(failure for seed in range(20) if (failure := run(seed).failure))


@pytest.mark.slow
def test_checker_allows_version_mismatch_for_a_future_protocol(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(commands.OPERATION_SINCE, commands.Ship, 99)
    outcome = run(0)
    assert outcome.failure == ""
    assert any("VersionMismatch" in line for line in outcome.lines)


@pytest.mark.slow
def test_checker_fails_on_a_version_mismatch_if_the_protocol_is_enabled(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(SimCluster, "_acquainted", lambda _: None)

    def acceptable(client_handler, client, message, claims):
        command = message.command and client_handler._check_command(message.command)
        if not command or command.protocol < NEWEST_PROTOCOL:
            return True
        key = message.session, message.number
        client_handler._reject(client, key, message.copy, "version_mismatch", "s1 does not answer")
        return False

    monkeypatch.setattr(ClientHandler, "_acceptable", acceptable)
    assert f"the cluster had already switched to protocol {NEWEST_PROTOCOL}" in first_failure()


@pytest.mark.slow
def test_checker_fails_if_an_applied_command_reported_a_version_mismatch(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    acceptable = ClientHandler._acceptable
    monkeypatch.setitem(commands.OPERATION_SINCE, commands.Ship, 99)
    monkeypatch.setattr(
        ClientHandler, "_acceptable", lambda *arguments: acceptable(*arguments) or True
    )
    assert "took effect although the client was told that it had failed" in first_failure()


@pytest.mark.slow
def test_checker_fails_on_a_version_mismatch_if_all_servers_are_current(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Protocols, "note", lambda *_: None)
    monkeypatch.setattr(LeadershipView, "explain_protocol", lambda *_: "upgrade them all first")
    assert "up to date, so this error message is wrong: upgrade them all first" in first_failure()


def test_checker_fails_on_a_version_mismatch_if_all_versions_are_known(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Protocols, "note", lambda *_: None)
    monkeypatch.setattr(LeadershipView, "explain_protocol", lambda *_: "server s1 does not answer")
    assert "every server already knew the versions of all the others" in first_failure()
